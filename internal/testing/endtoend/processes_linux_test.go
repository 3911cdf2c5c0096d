package endtoend

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestSuspendedProcessTakesNoProcessorTime(t *testing.T) {
	const loop = "while kill -0 $PPID; do :; done"
	idle, measured := processes{start(t, "sh", "-c", loop)}, processes{start(t, "sh", "-c", loop)}
	awaitWork := func(p processes) {
		used := func() time.Duration { return p.processorTime(t) }
		waitfor.AtLeast(t, "the processor time", used()+20*time.Millisecond, used)
	}
	idle.suspend(t)
	waitfor.Text(t, "the state of the process", "T (stopped)", func() string {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", idle[0].Pid))
		storetest.Must(t, err)
		return string(status)
	})
	awaitWork(measured) // the state changes a moment before the process leaves its processor
	before := idle.processorTime(t)
	awaitWork(measured)
	if after := idle.processorTime(t); after != before {
		t.Errorf("the suspended process has run for %v", after-before)
	}
	idle.resume(t)
	awaitWork(idle)
}
