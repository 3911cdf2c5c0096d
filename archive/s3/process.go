package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sys/unix"
)

// maxOutput is the most bytes that a credential_process may print. Credentials take a few KiB.
const maxOutput = 1 << 20

var errLongOutput = errors.New("has printed more than 1 MiB")

// processKeys runs a credential_process. Its errors quote neither the command nor the output: both can have secrets.
func processKeys(command []string, limits timeouts) (credentials.Value, error) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), limits.process,
		fmt.Errorf("has not finished within %v", limits.process))
	defer cancel()
	// The kernel stops a process that reads the terminal from a group of its own, such as one that asks for a password.
	text, err := runProcess(ctx, command, !isInForeground(), limits.pipe)
	if err != nil {
		return credentials.Value{}, fmt.Errorf("its credential_process %w", err)
	}
	var answer struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	if json.Unmarshal(text, &answer) != nil || answer.AccessKeyID == "" || answer.SecretAccessKey == "" {
		return credentials.Value{}, errors.New("its credential_process must print a JSON object with AccessKeyId " +
			"and SecretAccessKey, and any Expiration as in RFC 3339")
	}
	keys := staticKeys(answer.AccessKeyID, answer.SecretAccessKey, answer.SessionToken)
	keys.Expiration = answer.Expiration
	return keys, nil
}

// runProcess returns the standard output of a command. It kills the process and its children at the end of the context,
// or if they keep the output open for pipeTimeout after the end of the process.
func runProcess(ctx context.Context, command []string, ownGroup bool, pipeTimeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	output := &boundedOutput{overflow: cancel}
	process := exec.CommandContext(ctx, command[0], command[1:]...)
	process.Stdout, process.WaitDelay = output, pipeTimeout
	process.SysProcAttr = &syscall.SysProcAttr{Setpgid: ownGroup}
	process.Cancel = func() error {
		killAll(process.Process, ownGroup)
		return nil
	}
	if err := process.Start(); err != nil {
		return nil, cmp.Or(context.Cause(ctx), startFailure(err))
	}
	err := process.Wait()
	if err == nil { // a child that has closed the output stays: it can be an agent that caches a password
		return output.text, nil
	}
	killAll(process.Process, ownGroup)
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case errors.Is(err, exec.ErrWaitDelay): // the process has succeeded, and only a child has kept the output open
		return output.text, nil
	}
	return nil, fmt.Errorf("has failed: %w", err)
}

// killAll kills a process, and its group if it has its own. Errors are ignored: any of them may have ended already.
func killAll(process *os.Process, ownGroup bool) {
	if _ = process.Kill(); ownGroup {
		_ = syscall.Kill(-process.Pid, syscall.SIGKILL)
	}
}

// startFailure returns the reason why a program did not start, without the name of the program.
func startFailure(err error) error {
	if reason := errors.Unwrap(err); reason != nil {
		if errno, ok := errors.AsType[syscall.Errno](err); ok {
			reason = errno
		}
		return fmt.Errorf("cannot be started: %w", reason)
	}
	return errors.New("cannot be started")
}

// isInForeground reports whether this program has a terminal, and may read from it.
func isInForeground() bool {
	terminal, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer terminal.Close()
	group, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}

// boundedOutput collects up to maxOutput bytes, and calls overflow if it gets more.
type boundedOutput struct {
	text     []byte
	overflow context.CancelCauseFunc
}

func (o *boundedOutput) Write(b []byte) (int, error) {
	if len(o.text)+len(b) > maxOutput {
		o.overflow(errLongOutput)
		return 0, errLongOutput
	}
	o.text = append(o.text, b...)
	return len(b), nil
}
