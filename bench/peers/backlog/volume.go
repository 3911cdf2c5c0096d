package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/warmlog/warmlog/internal/testing/backlog"
	"golang.org/x/sys/unix"
)

// disk holds the files of a broker.
type disk interface {
	// transferred returns the bytes that the device has read and written so far.
	transferred() (read, written int64, err error)
	// sync writes all dirty pages.
	sync() error
}

// volume is a cloud volume that the program in bench/volume serves.
type volume struct {
	dir    string // the mount point
	device string // its directory in sysfs

	formerReadAhead []byte // the setting of the loop device before the run

	program *exec.Cmd
	input   io.WriteCloser
	answers *bufio.Scanner
}

// mountVolume returns an empty volume with the limits of a basic cloud volume. The caller must remove it.
func mountVolume(program string) (*volume, error) {
	v := &volume{program: exec.Command(program)}
	v.program.Stderr = os.Stderr
	// Ctrl-C must not reach the commands with which the program mounts the volume.
	v.program.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	output, err := v.program.StdoutPipe()
	if err != nil {
		return nil, err
	}
	v.answers = bufio.NewScanner(output)
	if v.input, err = v.program.StdinPipe(); err != nil {
		return nil, err
	}
	if err := v.program.Start(); err != nil {
		return nil, err
	}
	if err := v.configure(); err != nil {
		return nil, errors.Join(fmt.Errorf("mount the volume: %w", err), v.remove())
	}
	return v, nil
}

func (v *volume) configure() error {
	v.answers.Scan()
	dir, isMounted := strings.CutPrefix(v.answers.Text(), "mounted ")
	if !isMounted {
		return fmt.Errorf("bench/volume has answered %q", v.answers.Text())
	}
	v.dir = dir
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return fmt.Errorf("stat %s: %w", dir, err)
	}
	v.device = fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	if err := v.setReadAhead(); err != nil {
		return err
	}
	// Kafka's manual advises noatime. Without it, a read of new messages changes the inode, and so uses the journal.
	if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_NOATIME, ""); err != nil {
		return fmt.Errorf("set noatime on %s: %w", dir, err)
	}
	if _, err := fmt.Fprintln(v.input, backlog.VolumeRequests, backlog.VolumeBytes); err != nil {
		return err
	}
	if !v.answers.Scan() {
		return errors.New("bench/volume has not confirmed the limits")
	}
	return nil
}

func (v *volume) readAheadFile() string { return v.device + "/queue/read_ahead_kb" }

// setReadAhead gives the volume the default read-ahead of Linux. A loop device can have twenty times as much. A broker
// that reads 20 files then queues 50 MB at the disk, and each other request waits 400 ms for them.
func (v *volume) setReadAhead() (err error) {
	if v.formerReadAhead, err = os.ReadFile(v.readAheadFile()); err != nil {
		return err
	}
	return os.WriteFile(v.readAheadFile(), []byte("128"), 0)
}

// remove waits until the program has unmounted the volume. It never kills the program: the loop device would hang.
func (v *volume) remove() error {
	var restored error
	if v.formerReadAhead != nil { // the next user of the loop device would inherit the setting
		restored = os.WriteFile(v.readAheadFile(), v.formerReadAhead, 0)
	}
	if err := errors.Join(restored, v.input.Close(), v.program.Wait()); err != nil {
		return fmt.Errorf("remove the volume: %w", err)
	}
	return nil
}

// transferred implements [disk]. Source: Documentation/block/stat.rst of Linux.
func (v *volume) transferred() (read, written int64, err error) {
	path := v.device + "/stat"
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, 0, err
	}
	var other int64
	if _, err := fmt.Sscan(string(text), &other, &other, &read, &other, &other, &other, &written); err != nil {
		return 0, 0, fmt.Errorf("%s: %w", path, err)
	}
	const sector = 512
	return read * sector, written * sector, nil
}

// sync implements [disk].
func (v *volume) sync() error {
	return withFile(v.dir, func(f *os.File) error { return unix.Syncfs(int(f.Fd())) })
}
