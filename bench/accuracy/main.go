//go:build linux

// Command accuracy measures how often the engine is right about page residency. As root:
//
//	go run ./bench/accuracy
//
// It writes a log of 1 GiB in which 8 queues alternate, and opens it once per policy, in a process with 256 MiB of
// memory. Consumers pull there at the end of the log, where a producer appends, a little before the end, in order (all
// queues, one queue, a rare tag), and at random places. The phases are:
//
//	cold reopen     nothing was resident when the store was opened
//	tail alone      only the consumers near the end, and the producer
//	with backlog    all consumers
//	foreign reader  also, another file is read as fast as possible
//	evicted         also, the whole log is evicted twice a second
//
// Each pull suggests the master (hot) or the slave (cold) for the next one. Right before the next pull, the kernel is asked
// about its first record. The suggestion was right if it was hot and all pages are resident, or cold and not all are.
//
// The last columns are the smallest resident share of the last 16 MiB, the latency of pulls at the end, the throughput of
// the consumers that read in order, and the page faults of the process that waited for the disk.
//
// The line "scattered" is about the first 24 MiB of the log, resident except for a random 6 % of their pages. A group
// reads all queues there, and should stay at the master even where its next record is absent.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/memgroup"
)

// plan is the task of a child process.
type plan struct {
	Dir    string
	Policy getmessage.Policy
	Phase  time.Duration
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	err := memgroup.Join()
	if err == nil && len(os.Args) == 3 && os.Args[1] == "child" {
		err = child(ctx, os.Args[2])
	} else if err == nil {
		err = parent(ctx)
	}
	if err != nil {
		stop()
		fmt.Fprintln(os.Stderr, "accuracy:", err)
		os.Exit(1)
	}
}

func parent(ctx context.Context) (err error) {
	dir := flag.String("dir", os.TempDir(), "directory for the log, which is removed at the end")
	size := flag.Int64("log", 1024, "size of the log in MiB")
	memory := flag.Int64("memory", 256, "memory of the process in MiB")
	phase := flag.Duration("phase", 3*time.Second, "duration of each phase")
	policies := flag.String("policies", "hybrid,residency,distance", "policies to measure")
	try := flag.Bool("try", false, "succeed if no memory group can be created")
	flag.Parse()
	group, err := memgroup.New(*memory << 20)
	if err != nil && *try {
		fmt.Fprintln(os.Stderr, "accuracy: not measured:", err)
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, group.Remove()) }()
	work, err := os.MkdirTemp(*dir, "warmlog-accuracy-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	p := plan{Dir: filepath.Join(work, "store"), Phase: *phase}
	if err := writeLog(ctx, p.Dir, *size<<20); err != nil {
		return err
	}
	for name := range strings.SplitSeq(*policies, ",") {
		if p.Policy, err = getmessage.ParsePolicy(name); err != nil {
			return err
		}
		if err := evictLog(p.Dir); err != nil {
			return err
		}
		text, err := json.Marshal(p)
		if err != nil {
			return err
		}
		cmd := exec.CommandContext(ctx, "/proc/self/exe", "child", string(text))
		cmd.Env = append(os.Environ(), group.Env())
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
