package crash_test

import (
	"bytes"
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// killAfter runs a child and kills it after the n-th system call that changes or syncs a file of its store,
// counted over all threads. It returns the number of such calls, which is less than n if the child ended before.
// (strace counts per thread.)
func (j *journal) killAfter(t *testing.T, p plan, n int) (calls int) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // ptrace accepts requests only from the thread that started the child
		c := j.startWith(t, p, &syscall.SysProcAttr{Ptrace: true, Setpgid: true})
		tr := tracer{pid: c.Process.Pid, dir: p.Dir, entered: map[int]bool{}}
		if err := tr.run(n); err != nil {
			t.Errorf("trace: %v", err)
			_ = c.Process.Kill()
		}
		calls = tr.calls
		_ = c.Wait() // for the output; the tracer has read the exit status
		<-j.ended
		c.complain(j)
	}()
	waitfor.Receive(t, "the end of the traced child", done)
	return calls
}

// tracer follows the system calls of a child's threads.
type tracer struct {
	pid     int
	dir     string
	calls   int
	entered map[int]bool // threads inside a call that counts
}

// syscallInfo is the beginning of struct ptrace_syscall_info.
type syscallInfo struct {
	op   uint8
	_    [3]uint8
	arch uint32
	ip   uint64
	sp   uint64
	nr   uint64
	args [6]uint64
	_    [8]uint64
}

func (tr *tracer) run(n int) error {
	var ws unix.WaitStatus
	if _, err := unix.Wait4(tr.pid, &ws, unix.WALL, nil); err != nil { // stopped after exec
		return err
	}
	if err := unix.PtraceSetOptions(tr.pid, unix.PTRACE_O_TRACESYSGOOD|unix.PTRACE_O_TRACECLONE|unix.PTRACE_O_EXITKILL); err != nil {
		return err
	}
	thread, signal := tr.pid, 0
	for {
		if err := unix.PtraceSyscall(thread, signal); err != nil && err != unix.ESRCH {
			return err
		}
		// Only the process group of the child: this thread may have started children of other tests before.
		var err error
		for thread, err = unix.Wait4(-tr.pid, &ws, unix.WALL|unix.WNOTHREAD, nil); err == unix.EINTR; {
			thread, err = unix.Wait4(-tr.pid, &ws, unix.WALL|unix.WNOTHREAD, nil)
		}
		switch signal = 0; {
		case err != nil:
			return err
		case !ws.Stopped():
			if thread == tr.pid {
				return nil
			}
		case ws.StopSignal() == unix.SIGTRAP|0x80:
			if tr.stop(thread) && tr.calls == n {
				_ = unix.Kill(tr.pid, unix.SIGKILL)
			}
		case ws.StopSignal() != unix.SIGTRAP && ws.StopSignal() != unix.SIGSTOP: // the others come from ptrace
			signal = int(ws.StopSignal())
		}
	}
}

// stop handles the entry or exit of a system call. It reports the exit of a call that counts.
func (tr *tracer) stop(thread int) (counts bool) {
	var info syscallInfo
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(thread), unsafe.Sizeof(info), uintptr(unsafe.Pointer(&info)), 0, 0)
	switch {
	case errno != 0:
		return false
	case info.op == unix.PTRACE_SYSCALL_INFO_ENTRY:
		tr.entered[thread] = strings.HasPrefix(tr.changes(&info), tr.dir)
		return false
	}
	if counts = tr.entered[thread]; counts {
		tr.calls++
	}
	tr.entered[thread] = false
	return counts
}

// changes returns the path of the file that a call changes or syncs, or "".
func (tr *tracer) changes(info *syscallInfo) string {
	switch info.nr {
	case unix.SYS_WRITE, unix.SYS_PWRITE64, unix.SYS_FTRUNCATE, unix.SYS_FALLOCATE, unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_SYNCFS, unix.SYS_SENDFILE:
		return tr.open(info.args[0])
	case unix.SYS_COPY_FILE_RANGE:
		return tr.open(info.args[2])
	case unix.SYS_MKDIRAT, unix.SYS_UNLINKAT, unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2:
		return tr.path(info)
	case unix.SYS_OPENAT:
		if info.args[2]&unix.O_CREAT != 0 {
			return tr.path(info)
		}
	}
	return ""
}

// open returns the path of a file descriptor.
func (tr *tracer) open(fd uint64) string {
	name, _ := os.Readlink("/proc/" + strconv.Itoa(tr.pid) + "/fd/" + strconv.Itoa(int(int32(fd))))
	return name
}

// path returns the path that a call specifies by directory and name.
func (tr *tracer) path(info *syscallInfo) string {
	mem, err := os.Open("/proc/" + strconv.Itoa(tr.pid) + "/mem")
	if err != nil {
		return ""
	}
	defer mem.Close()
	b := make([]byte, 4096)
	n, _ := mem.ReadAt(b, int64(info.args[1]))
	name, _, _ := bytes.Cut(b[:n], []byte{0})
	if len(name) > 0 && name[0] == '/' {
		return string(name)
	}
	return tr.open(info.args[0]) + "/" + string(name)
}
