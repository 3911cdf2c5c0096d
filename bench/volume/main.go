//go:build linux

// Volume mounts an empty ext4 on a disk that behaves like a cloud volume: reads and writes wait in one queue, and share
// one limit of requests and bytes. Cgroups cannot do that, because they limit reads and writes separately. The disk is
// a loop device with direct I/O on a FUSE file, which this program serves from memory.
//
// Benchmarks start it with disktest.NewVolume, as root. Its first line of output is "mounted DIRECTORY", or
// "needs ..." if the machine lacks something. The disk begins without limits. Each line of input sets them, as
// "REQUESTS BYTES" a second, and is answered with "ok". A limit of 0 is no limit. The line "stall DURATION" instead
// delays all further requests by that time.
//
// At the end of its input the program removes all that it has created. So it also cleans up after a benchmark that was
// killed.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

// need is an error that names what the machine lacks.
type need struct {
	what  string
	cause error
}

func (n need) Error() string { return fmt.Sprintf("needs %s: %q", n.what, n.cause) }

func main() {
	log.SetFlags(0)
	// These signals are meant for the benchmark, which may still have open files on the disk.
	signal.Ignore(syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	var v volume
	err := v.mount()
	if missing, ok := errors.AsType[need](err); ok {
		fmt.Println(missing)
		err = nil
	} else if err == nil {
		fmt.Println("mounted", v.ext4Dir())
		err = readCommands(&v.queue)
	}
	if err := errors.Join(err, v.remove()); err != nil {
		log.Fatal("volume: ", err)
	}
}

// readCommands applies each line of the input to the queue.
func readCommands(q *queue) error {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		if err := apply(q, lines.Text(), time.Now()); err != nil {
			return fmt.Errorf("%q is neither REQUESTS BYTES nor stall DURATION: %w", lines.Text(), err)
		}
		fmt.Println("ok")
	}
	return lines.Err()
}

func apply(q *queue, line string, now time.Time) error {
	if text, isStall := strings.CutPrefix(line, "stall "); isStall {
		d, err := time.ParseDuration(text)
		if err != nil {
			return err
		}
		q.stall(now, d)
		return nil
	}
	var l limits
	if _, err := fmt.Sscanln(line, &l.requests, &l.bytes); err != nil {
		return err
	}
	q.setLimits(l)
	return nil
}
