// Package cloudvolume mounts the simulated cloud volumes of bench/volume for the comparisons. That needs root.
package cloudvolume

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"golang.org/x/sys/unix"
)

const unmountLimit = 30 * time.Second

// Volume is a cloud volume that the program in bench/volume serves.
type Volume struct {
	Dir    string // the mount point
	device string // its directory in sysfs

	formerReadAhead []byte // the setting of the loop device before the run

	program *exec.Cmd
	input   io.WriteCloser
	answers *bufio.Scanner
}

// Build writes the program that serves a volume to a directory, and returns its path.
func Build(dir string) (program string, err error) {
	if program, err = filepath.Abs(filepath.Join(dir, "volume")); err != nil {
		return "", err
	}
	return program, testproc.BuildFrom(filepath.Join(fixtures.Checkout(), "bench/volume"), ".", program)
}

// Mount returns an empty volume with the limits of a basic cloud volume. The caller must remove it.
func Mount(program string) (*Volume, error) {
	v := &Volume{program: exec.Command(program)}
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
		return nil, errors.Join(fmt.Errorf("mount the volume: %w", err), v.Remove())
	}
	return v, nil
}

func (v *Volume) configure() error {
	v.answers.Scan()
	dir, isMounted := strings.CutPrefix(v.answers.Text(), "mounted ")
	if !isMounted {
		return fmt.Errorf("bench/volume has answered %q", v.answers.Text())
	}
	v.Dir = dir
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
	return v.command(fmt.Sprint(backlog.VolumeRequests, backlog.VolumeBytes))
}

// Stall delays all further requests by a duration. It returns when the stall has begun.
func (v *Volume) Stall(d time.Duration) error { return v.command("stall " + d.String()) }

func (v *Volume) command(line string) error {
	if _, err := fmt.Fprintln(v.input, line); err != nil {
		return err
	}
	if !v.answers.Scan() {
		return fmt.Errorf("bench/volume has not confirmed %q", line)
	}
	return nil
}

func (v *Volume) readAheadFile() string { return v.device + "/queue/read_ahead_kb" }

// setReadAhead gives the volume the default read-ahead of Linux. A loop device can have twenty times as much. A broker
// that reads 20 files then queues 50 MB at the disk, and each other request waits 400 ms for them.
func (v *Volume) setReadAhead() (err error) {
	if v.formerReadAhead, err = os.ReadFile(v.readAheadFile()); err != nil {
		return err
	}
	return os.WriteFile(v.readAheadFile(), []byte("128"), 0)
}

// Remove waits until the program has unmounted the volume. It never kills the program: the loop device would hang.
func (v *Volume) Remove() error {
	var restored error
	if v.formerReadAhead != nil { // the next user of the loop device would inherit the setting
		restored = os.WriteFile(v.readAheadFile(), v.formerReadAhead, 0)
	}
	if err := errors.Join(restored, v.input.Close(), v.awaitExit()); err != nil {
		return fmt.Errorf("remove the volume: %w", err)
	}
	return nil
}

// awaitExit gives up if a file on the volume stays open. The program then ends when the owner of that file does.
func (v *Volume) awaitExit() error {
	exited := make(chan error, 1)
	go func() { exited <- v.program.Wait() }()
	select {
	case err := <-exited:
		return err
	case <-time.After(unmountLimit):
		return fmt.Errorf("%s is still in use after %v", v.Dir, unmountLimit)
	}
}

// Transferred returns the bytes that the device has read and written so far.
// Source: Documentation/block/stat.rst of Linux.
func (v *Volume) Transferred() (read, written int64, err error) {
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

// Sync writes all dirty pages.
func (v *Volume) Sync() error {
	f, err := os.Open(v.Dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd())))
}
