package replication_test

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/fixtures"
	"github.com/warmlog/warmlog/replication"
)

// lab returns a command that runs RocketMQ's own code. WARMLOG_LAB names the directory with run.sh, RMQ the release.
// The class StoreLab has these commands:
//
//	slave DIR HOST:PORT SECONDS      a slave; writes the messages of its queues to a file beside DIR
//	master DIR PORT N BYTES SECONDS  a master with N messages; prints "master max END" each second
//	dump DIR SEGMENT QUEUEFILE OUT   opens a store and writes its messages to a file
func lab(t *testing.T, release, options string, args ...string) *exec.Cmd {
	t.Helper()
	c := exec.CommandContext(t.Context(), filepath.Join(os.Getenv("WARMLOG_LAB"), "run.sh"), append([]string{"StoreLab"}, args...)...)
	c.Env = append(os.Environ(), "RMQ="+release, "HEAP=256m", fmt.Sprintf("JOPT=-Dseg=%d %s", segmentSize, options))
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) } // ends its child process, too
	c.Stderr = &bytes.Buffer{}
	return c
}

func run(t *testing.T, c *exec.Cmd) {
	t.Helper()
	if out, err := c.Output(); err != nil {
		t.Fatalf("%v: %v\n%s\n%s", c.Args, err, out, c.Stderr)
	}
}

// releases calls test for each release of RocketMQ.
func releases(t *testing.T, test func(t *testing.T, release string)) {
	if os.Getenv("WARMLOG_LAB") == "" {
		t.Skip("WARMLOG_LAB is not set")
	}
	for _, release := range strings.Fields(cmp.Or(os.Getenv("RMQ"), "5.3.3 4.9.7")) {
		t.Run(release, func(t *testing.T) { test(t, release) })
	}
}

// logBytes reads a part of a store's log from its files.
func logBytes(t testing.TB, dir string, from, to int64) (all []byte) {
	t.Helper()
	for at := from - from%segmentSize; at < to; at += segmentSize {
		b, err := os.ReadFile(filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", at)))
		must(t, err)
		all = append(all, b...)
	}
	skip := from % segmentSize
	return all[skip : skip+to-from]
}

// firstSegment returns the physical offset of a store's first segment.
func firstSegment(t *testing.T, dir string) (from int64) {
	t.Helper()
	files, err := os.ReadDir(filepath.Join(dir, "commitlog"))
	must(t, err)
	_, err = fmt.Sscanf(files[0].Name(), "%d", &from)
	must(t, err)
	return from
}

// sameLog compares a part of two logs.
func sameLog(t *testing.T, a, b string, from, to int64) {
	t.Helper()
	if !bytes.Equal(logBytes(t, a, from, to), logBytes(t, b, from, to)) {
		t.Errorf("the logs differ between %d and %d", from, to)
	}
}

// messages returns the lines of a manifest from a physical offset on, by physical offset.
func messages(t *testing.T, path string, from int64) map[int64]string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	all := map[int64]string{}
	for line := range strings.Lines(string(b)) {
		var m fixtures.Message
		must(t, json.Unmarshal([]byte(line), &m))
		if m.Status == "" && m.PhysicalOffset >= from {
			all[m.PhysicalOffset] = line
		}
	}
	return all
}

// A RocketMQ slave copies the log of this master while messages are appended. Its queues have all of them.
func TestLabSlave(t *testing.T) {
	releases(t, func(t *testing.T, release string) {
		master := start(t, t.TempDir(), masterOptions(replication.Options{}))
		awaitReady(t, master)
		master.fill(0, 500)
		from := master.store.Replica().Ends().Written
		from -= from % segmentSize
		dir := filepath.Join(t.TempDir(), "store")
		slave := lab(t, release, "", "slave", dir, master.node.Address().String(), "20")
		var stdout bytes.Buffer
		slave.Stdout = &stdout
		must(t, slave.Start())
		ended := make(chan error, 1)
		go func() { ended <- slave.Wait() }()
		next := int64(500)
		for follows := false; !follows && len(ended) == 0; next++ {
			master.fill(next, 1)
			time.Sleep(10 * time.Millisecond)
			s := master.node.Status().Slaves
			follows = len(s) > 0 && s[0].Written != nil && *s[0].Written > from
		}
		master.fill(next, 20_000)
		end := master.store.Replica().Ends().Written
		if err := <-ended; err != nil {
			t.Fatalf("%v\n%s\n%s", err, &stdout, slave.Stderr)
		}
		from = firstSegment(t, dir) // the last one when it connected
		sameLog(t, master.dir, dir, from, end)
		got, want := messages(t, filepath.Join(filepath.Dir(dir), "slave-messages.jsonl"), from), 0
		for v, err := range master.store.Records(t.Context(), from) {
			must(t, err)
			if want++; got[v.PhysicalOffset()] == "" {
				t.Fatalf("the queues of the RocketMQ slave lack the message at %d", v.PhysicalOffset())
			}
		}
		t.Logf("%d bytes from %d on, %d messages", end-from, from, want)
	})
}

// This slave copies the log of a RocketMQ master while messages are appended, with a restart. RocketMQ's store finds
// the same messages in both logs.
func TestLabMaster(t *testing.T) {
	releases(t, func(t *testing.T, release string) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		port := l.Addr().(*net.TCPAddr).Port
		must(t, l.Close())
		dir := filepath.Join(t.TempDir(), "master")
		const seconds = 12
		c := lab(t, release, "-Dtrickle=10", "master", dir, fmt.Sprint(port), "110", "900", fmt.Sprint(seconds))
		out, err := c.StdoutPipe()
		must(t, err)
		must(t, c.Start())
		o := replication.Options{Name: "slave", Protocol: replication.RocketMQ, Master: replication.At(fmt.Sprintf("127.0.0.1:%d", port))}
		slave := start(t, t.TempDir(), o)
		end := int64(0)
		lines := 0
		for in := bufio.NewScanner(out); in.Scan(); {
			var to int64
			if _, err := fmt.Sscanf(in.Text(), "master max %d", &to); err != nil {
				continue
			}
			if lines++; lines > seconds {
				break // the master has ended
			}
			must(t, slave.store.Replica().Await(t.Context(), func() bool { return slave.store.Replica().Ends().Written >= to }))
			end = to
			if lines == seconds/2 {
				slave.stop()
				time.Sleep(time.Second) // the master continues
				slave = start(t, slave.dir, o)
			}
		}
		must(t, c.Wait())
		ends := slave.store.Replica().Ends()
		t.Logf("%d bytes from %d on; %s", ends.Written-ends.Min, ends.Min, slave.node.Status().State)
		slave.stop()
		sameLog(t, dir, slave.dir, ends.Min, end)
		out1, out2 := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
		run(t, lab(t, release, "", "dump", dir, fmt.Sprint(segmentSize), "6000000", out1))
		run(t, lab(t, release, "", "dump", slave.dir, fmt.Sprint(segmentSize), "2000", out2))
		want, got := messages(t, out1, ends.Min), messages(t, out2, ends.Min)
		for at, m := range want {
			if at < end && got[at] != m {
				t.Fatalf("message at %d\nof the slave:  %s\nof the master: %s", at, got[at], m)
			}
		}
		t.Logf("%d messages", len(got))
	})
}

// A RocketMQ master reports no error if a slave's log is longer or different. This slave detects it.
func TestLabMasterWithDivergedLog(t *testing.T) {
	releases(t, func(t *testing.T, release string) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		port := l.Addr().(*net.TCPAddr).Port
		must(t, l.Close())
		c := lab(t, release, "", "master", filepath.Join(t.TempDir(), "master"), fmt.Sprint(port), "110", "900", "30")
		must(t, c.Start())
		for _, n := range []int64{20, 1000} {
			dir := t.TempDir()
			ends := history(t, dir, n, n, "")
			slave := start(t, dir, replication.Options{Name: "slave", Protocol: replication.RocketMQ, Master: replication.At(fmt.Sprintf("127.0.0.1:%d", port))})
			s := until(t, slave, func(s replication.Status) bool { return strings.Contains(s.State, "the logs differ") })
			t.Log(s.State)
			if s.Written != ends[n-1] {
				t.Errorf("the log ends at %d, before at %d", s.Written, ends[n-1])
			}
			slave.stop()
		}
		must(t, c.Process.Signal(syscall.SIGTERM))
		_ = c.Wait()
	})
}
