package crash_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// strace returns the path of strace. It skips the test if strace cannot inject errors.
func strace(t *testing.T) string {
	t.Helper()
	path, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("needs strace in PATH")
	}
	if out, err := exec.Command(path, "-f", "-e", "inject=sync:error=EIO", "true").CombinedOutput(); err != nil {
		t.Skipf("needs an strace that can inject errors: %v: %s", err, out)
	}
	return path
}

// failing lists the system calls that fail, once in each thread.
var failing = []struct {
	call, errno string
	mode        string // "written", "flushed"; empty: both
	latches     bool   // the log accepts no more appends
	silent      bool   // the call may belong to background preparation, whose failure is not reported
	last        int    // the failing call is chosen from the first N; default 8
}{
	{call: "fdatasync", errno: "EIO", latches: true},
	{call: "fdatasync", errno: "ENOSPC", latches: true},
	{call: "fsync", errno: "EIO", last: 12},
	{call: "pwrite64", errno: "EIO", mode: "flushed", last: 30},
	{call: "pwrite64", errno: "ENOSPC", last: 30},
	{call: "fallocate", errno: "ENOSPC", silent: true, last: 16},
	{call: "fallocate", errno: "EIO", silent: true, last: 16},
	{call: "renameat", errno: "EIO", last: 1},
	{call: "linkat", errno: "EIO", silent: true},
	{call: "ftruncate", errno: "EIO", silent: true},
	{call: "openat", errno: "EMFILE", silent: true, last: 120},
	{call: "unlinkat", errno: "EIO", silent: true, last: 4},
	{call: "mkdirat", errno: "ENOSPC", silent: true, last: 4},
}

// Every system call of the write path fails once. The error is reported, a failed sync stops all appends, and
// all acknowledged messages are there.
func TestFailedSystemCallsAreReported(t *testing.T) {
	t.Parallel()
	path := strace(t)
	rng := storetest.Chance(t)
	for _, row := range failing {
		for _, mode := range []string{"written", "flushed"} {
			if row.mode != "" && row.mode != mode {
				continue
			}
			rng := rand.New(rand.NewPCG(rng.Uint64(), 0)) // rand.Rand is not safe for concurrent use
			t.Run(fmt.Sprintf("%s %s %s", row.call, row.errno, mode), func(t *testing.T) {
				t.Parallel() // waits for the disk most of the time
				last := row.last
				if last == 0 {
					last = 8
				}
				for range storetest.Rounds(1) {
					when := 1 + rng.IntN(last)
					p := plan{Dir: t.TempDir(), Flushed: mode == "flushed", Messages: 60, Pause: 300}
					if row.call == "pwrite64" { // many producers, so that some request a sync while another one fails
						p.Queues, p.Messages, p.Pause = 48, 40, 0
					}
					log := filepath.Join(t.TempDir(), "strace")
					var j journal
					c := j.start(t, p, path, "-f", "--seccomp-bpf", "-y", "-o", log, "-e", "trace="+row.call,
						"-e", fmt.Sprintf("inject=%s:error=%s:when=%d", row.call, row.errno, when))
					if err := j.finish(c); err != nil {
						t.Errorf("call %d: the child: %v\n%.6000s", when, err, c.output.String())
					}
					b, err := os.ReadFile(log)
					must(t, err)
					injected := storeCalls(string(b), p.Dir)
					t.Logf("call %d: %d failed, %d acknowledged, errors %.300q", when, len(injected), len(j.acked(false)), j.errors)
					if len(injected) > 0 && len(j.errors) == 0 && !row.silent {
						t.Errorf("call %d failed without a report: %s", when, injected)
					}
					if len(injected) > 0 && row.latches && !strings.Contains(strings.Join(j.errors, "\n"), "takes no more appends") {
						t.Errorf("call %d failed, and the log accepts appends: %q after %s", when, j.errors, injected)
					}
					reopen(t, p, j.acked(false))
					if t.Failed() {
						t.Fatalf("calls: %s", injected)
					}
				}
			})
		}
	}
}

// storeCalls returns the injected failures in an strace log that concern files of the store. It omits zero-filling, which
// the log and the reserve repeat without a report.
func storeCalls(log, dir string) (calls []string) {
	for line := range strings.Lines(log) {
		isPrepared := strings.Contains(line, "/commitlog/") || strings.Contains(line, "/warmlog/reserve/")
		zeroFill := isPrepared && strings.Contains(line, `"`+strings.Repeat(`\0`, 16))
		if strings.Contains(line, "(INJECTED)") && strings.Contains(line, dir) && !zeroFill {
			calls = append(calls, strings.TrimSpace(line))
		}
	}
	return calls
}
