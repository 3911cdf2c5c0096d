package fault_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/testing/testproc"
)

// withList runs a test on a simulated clock. count returns how often the log has a text.
func withList(t *testing.T, test func(t *testing.T, l *fault.List, count func(string) int)) {
	synctest.Test(t, func(t *testing.T) {
		var log testproc.Log
		l := fault.NewList(slog.New(slog.NewTextHandler(&log, nil)))
		defer l.Close()
		test(t, l, func(text string) int {
			synctest.Wait()
			return strings.Count(log.String(), text)
		})
	})
}

// repeat lets an attempt fail once a second, each time at another port.
func repeat(l *fault.List, d time.Duration, cause string) {
	for i := range d / time.Second {
		l.Observe(fault.NoMaster, "a", fmt.Errorf("%s at port %d", cause, i))
		time.Sleep(time.Second)
	}
}

func TestPassingFaultsAreNotReported(t *testing.T) {
	withList(t, func(t *testing.T, l *fault.List, count func(string) int) {
		repeat(l, fault.NoMaster.Patience, "down")
		l.Observe(fault.NoMaster, "a", nil)
		repeat(l, fault.NoMaster.Patience, "down")
		time.Sleep(fault.Memory)
		repeat(l, fault.NoMaster.Patience, "down")
		if count("\n") != 0 || len(l.Lasting()) != 0 {
			t.Errorf("%d log lines, and the faults %v", count("\n"), l.Lasting())
		}
	})
}

func TestLastingFaultIsLoggedOnceForEachCause(t *testing.T) {
	for name, end := range map[string]func(*fault.List){
		"success":  func(l *fault.List) { l.Observe(fault.NoMaster, "a", nil) },
		"replaced": func(l *fault.List) { l.Replace(fault.NoMaster, nil) },
		"silence":  func(*fault.List) { time.Sleep(fault.Memory) },
	} {
		t.Run(name, func(t *testing.T) {
			withList(t, func(t *testing.T, l *fault.List, count func(string) int) {
				began := time.Now()
				for _, cause := range []string{"down", "silent", "down"} {
					repeat(l, 2*time.Minute, cause)
				}
				want := fault.Fault{Name: "no-master", Subject: "a", Since: began, Cause: "down at port 119"}
				if got := l.Lasting(); len(got) != 1 || got[0] != want || count("WARN") != 2 || count("ended") != 0 {
					t.Fatalf("%d warnings, %d ends, and the faults %v", count("WARN"), count("ended"), got)
				}
				end(l)
				if count("a fault has ended") != 1 || len(l.Lasting()) != 0 {
					t.Errorf("%d ends, and the faults %v", count("ended"), l.Lasting())
				}
			})
		})
	}
}

func TestOtherNodesCannotFloodTheList(t *testing.T) {
	withList(t, func(t *testing.T, l *fault.List, count func(string) int) {
		for subject := range 100 {
			for length := range 20 {
				l.Observe(fault.LeaseDegraded, fmt.Sprint(subject), errors.New(strings.Repeat("ok\n", 100*length)))
			}
		}
		all := l.Lasting()
		if len(all) != 32 || count("WARN") != 32*8 ||
			len(all[0].Cause) > 2<<10 || strings.Contains(all[0].Cause, "\n") {
			t.Errorf("%d faults and %d warnings; the first is %q", len(all), count("WARN"), all[0])
		}
	})
}

func TestFaultThatIsOverEndsWithoutASuccess(t *testing.T) {
	withList(t, func(t *testing.T, l *fault.List, count func(string) int) {
		var isOver atomic.Bool
		l.IsOver = func(k fault.Kind, subject string) bool {
			return k == fault.NoMaster && subject == "a" && isOver.Load()
		}
		repeat(l, 2*fault.NoMaster.Patience, "no route")
		if synctest.Wait(); len(l.Lasting()) != 1 {
			t.Fatalf("while the cause lasts: %v", l.Lasting())
		}
		isOver.Store(true)
		if all := l.Lasting(); len(all) > 0 {
			t.Errorf("right after the end of the cause: %v", all)
		}
		time.Sleep(time.Second)
		if ends := count("a fault has ended"); ends != 1 {
			t.Errorf("the log has %d ends", ends)
		}
		isOver.Store(false)
		if repeat(l, time.Second, "no route"); len(l.Lasting()) > 0 {
			t.Errorf("one new failure is lasting: %v", l.Lasting())
		}
	})
}
