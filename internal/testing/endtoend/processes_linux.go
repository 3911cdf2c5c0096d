package endtoend

import (
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"golang.org/x/sys/unix"
)

// processes are those of a master and of its slave.
type processes []*os.Process

// suspend stops all threads until resume. An idle broker polls, and a JVM also compiles and collects garbage. That
// would take processor time from the measured broker.
func (all processes) suspend(t testing.TB) { all.signal(t, unix.SIGSTOP) }

func (all processes) resume(t testing.TB) { all.signal(t, unix.SIGCONT) }

func (all processes) signal(t testing.TB, s unix.Signal) {
	for _, p := range all {
		if err := p.Signal(s); err != nil {
			t.Errorf("process %d: %v", p.Pid, err)
		}
	}
}

// processorTime returns the time that all threads have run so far, in the programs and in the kernel.
func (all processes) processorTime(t testing.TB) (sum time.Duration) {
	for _, p := range all {
		const scheduled = 2 // source: CPUCLOCK_SCHED and MAKE_PROCESS_CPUCLOCK of Linux, as in clock_getcpuclockid
		var used unix.Timespec
		storetest.Must(t, unix.ClockGettime(int32(^p.Pid<<3|scheduled), &used))
		sum += time.Duration(used.Nano())
	}
	return sum
}
