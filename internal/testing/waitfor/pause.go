//go:build unix

package waitfor

import (
	"os"
	"syscall"
	"testing"
)

// Pause stops a child process until SIGCONT, and returns when it stands still. After SIGSTOP alone, its threads go on
// until one of them has taken the signal.
func Pause(t testing.TB, child *os.Process) {
	t.Helper()
	if err := child.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	Equal(t, "the process stands still", true, func() bool {
		var status syscall.WaitStatus
		changed, err := syscall.Wait4(child.Pid, &status, syscall.WUNTRACED|syscall.WNOHANG, nil)
		return err == nil && changed == child.Pid && !status.Exited() && !status.Signaled()
	})
}
