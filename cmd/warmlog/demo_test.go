package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/pagecache"
)

// The consumer that is far behind is sent to the slave, the other one is not.
func TestDemoShowsTheDecision(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(tempdir.OnDisk(t), "demo")
	d := lines[demoJSON](t, good(t, "demo", "--json", "--dir", dir, "--messages", "3001", "--body", "300", "--memory", "20000"))[0]
	if len(d.Append) != 2 || d.Append[0].Messages+d.Append[1].Messages != 3001 || len(d.Read) != 2 {
		t.Fatalf("%+v", d)
	}
	if near := d.Read[0]; near.SuggestSlave || near.Threshold != 20000 || near.Diff > 20000 || near.Offset+near.Messages != 3001 {
		t.Errorf("near the end: %+v", near)
	}
	if far := d.Read[1]; !far.SuggestSlave || far.Diff <= 20000 || far.Messages != 3001 {
		t.Errorf("far behind: %+v", far)
	}
	if n := len(lines[messageJSON](t, good(t, "cat", dir))); n != 3001 {
		t.Errorf("the kept store has %d messages", n)
	}
	if _, errOut, code := tool(t, "demo", "--dir", dir); code != exitFailed || !strings.Contains(errOut, "not empty") {
		t.Errorf("into the same directory: exit %d, %s", code, errOut)
	}
}

// smallDemo runs a demo with a backlog of 6 MiB and a tail of 3 MiB.
func smallDemo(t *testing.T, dir string) (d demoJSON, text string) {
	d = lines[demoJSON](t, good(t, "demo", "--json", "--dir", dir,
		"--messages", "2301", "--body", "4000", "--memory", "3145728"))[0]
	var out strings.Builder
	d.print(&out)
	return d, out.String()
}

// visited returns the nodes from which a consumer has read.
func visited(r demoReadJSON) string {
	var nodes []string
	for _, stage := range r.Stages {
		nodes = append(nodes, stage.Node)
	}
	return strings.Join(nodes, " ")
}

func TestDemoConsumerCatchesUpAtTheSlaveAndReturns(t *testing.T) {
	probe, err := os.Create(filepath.Join(tempdir.OnDisk(t), "probe"))
	storetest.Must(t, err)
	defer probe.Close()
	_, err = probe.WriteString("page")
	storetest.Must(t, err)
	storetest.Evict(t, probe) // skips where the kernel cannot decide
	storetest.Retry(t, func(t *testing.T) error {
		d, text := smallDemo(t, tempdir.OnDisk(t))
		near, far := d.Read[0], d.Read[1]
		if d.Policy != "hybrid" || far.Messages != 2301 || len(far.Stages) < 3 || len(d.Cache) != 2 {
			t.Fatal(text)
		}
		if !strings.Contains(far.Why, "the kernel") || far.Stages[1].FromDisk < 1000 {
			t.Errorf("the kernel has not sent the consumer to the disk of the slave:\n%s", text)
		}
		if !strings.Contains(text, "not in the page cache: it should") || strings.Contains(text, "threshold") {
			t.Errorf("the text does not say that the page cache has decided:\n%s", text)
		}
		if backlog := d.Cache[demoMaster].Backlog; backlog.Resident > backlog.Pages/10 {
			t.Errorf("the master has cached the backlog:\n%s", text)
		}
		if visited(near) != "master" || visited(far) != "master slave master" ||
			strings.Count(text, "the tail stayed resident") != 2 {
			return fmt.Errorf("the tail was not resident:\n%s", text)
		}
		return nil
	})
}

func TestDemoEndsWithTheBacklogAndItsEffectOnAppends(t *testing.T) {
	t.Parallel()
	dir := tempdir.OnDisk(t)
	d, text := smallDemo(t, dir)
	b := d.Backlog
	if b == nil || b.Before.Appends == 0 || b.During.Appends == 0 {
		t.Fatal(text)
	}
	// The last batch of each queue can reach into the tail.
	if b.Bytes < d.tailStart() || b.Bytes > d.tailStart()+demoQueues*demoBatch*(d.LogBytes/d.Messages) {
		t.Errorf("%d bytes were counted for a backlog of %d", b.Bytes, d.tailStart())
	}
	records := len(lines[messageJSON](t, good(t, "cat", dir, "--log"))) - 1 // the last one deletes the timed appends
	if want := int(d.Messages) + b.Before.Appends + b.During.Appends; records != want {
		t.Errorf("the log has %d records, and the demo reports %d", records, want)
	}
	_, end, _ := strings.Cut(text, "\nthe backlog of ")
	rows := strings.Split(strings.TrimSpace(end), "\n")
	if len(rows) != 6 || !strings.Contains(rows[4], "before") || !strings.Contains(rows[5], "while") {
		t.Errorf("the text does not end with both latencies:\n%s", text)
	}
	for _, term := range []string{"p99", "resident", "cold"} {
		if strings.Contains(end, term) {
			t.Errorf("the end needs a glossary for %q", term)
		}
	}
}

func TestDemoWithoutBacklogReportsNone(t *testing.T) {
	d := lines[demoJSON](t, good(t, "demo", "--json", "--dir", t.TempDir(), "--messages", "100"))[0]
	if d.Backlog != nil || d.Read[1].Messages != 100 {
		t.Errorf("%+v", d)
	}
}

func TestDemoLatencyIsThatOfMeasuredAppends(t *testing.T) {
	for n, want := range map[int]demoLatencyJSON{1: {1, 1, 1, 1}, 3: {3, 2, 3, 3}, 200: {200, 100, 198, 200}} {
		var times []time.Duration
		for i := n; i > 0; i-- {
			times = append(times, time.Duration(i)*time.Second)
		}
		if got := demoLatency(times); got != want {
			t.Errorf("1 to %d seconds: %+v, want %+v", n, got, want)
		}
	}
}

func TestDemoOnTmpfsDecidesByDistance(t *testing.T) {
	if mounts, _ := os.ReadFile("/proc/mounts"); !strings.Contains(string(mounts), " /dev/shm tmpfs ") {
		t.Skip("needs a tmpfs at /dev/shm")
	}
	dir, err := os.MkdirTemp("/dev/shm", "warmlog-")
	if err != nil {
		t.Skip("needs a tmpfs at /dev/shm:", err)
	}
	defer os.RemoveAll(dir)
	var fs syscall.Statfs_t
	storetest.Must(t, syscall.Statfs(dir, &fs))
	if int64(fs.Bavail)*int64(fs.Bsize) < 8*demoSegmentSize {
		t.Skip("needs a tmpfs at /dev/shm: this one is too small")
	}
	d, text := smallDemo(t, dir)
	if d.Policy != "distance" || visited(d.Read[1]) != "master slave master" ||
		!strings.Contains(text, "beyond the threshold of 3 MiB: it should read from the slave") ||
		strings.Contains(text, "kernel") || strings.Contains(text, "from disk") {
		t.Error(text)
	}
}

func TestDemoClaimsOnlyWhatItMeasured(t *testing.T) {
	policy, note := demoPolicy(pagecache.Count{Pages: 10})
	if policy != getmessage.Distance || !strings.Contains(note, "unknown") {
		t.Errorf("unknown residency: %v, %q", policy, note)
	}
	for _, cache := range [][]demoCacheJSON{nil, {{Tail: demoPagesJSON{Pages: 10, Resident: 9}}}} {
		var out strings.Builder
		(&demoJSON{Cache: cache}).print(&out)
		if strings.Contains(out.String(), "stayed resident") {
			t.Error(&out)
		}
	}
}

func TestDemoRemovesItsStore(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	text := good(t, "demo", "--messages", "2000", "--memory", "100000")
	if !strings.Contains(text, "beyond the threshold of 97.6 KiB: it should read from the slave") &&
		!strings.Contains(text, "not in the page cache: it should read from the slave") {
		t.Error(text)
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	var out, errOut strings.Builder
	if code := run(ended, []string{"demo"}, strings.NewReader(""), &out, &errOut); code != exitFailed || out.Len() > 0 {
		t.Errorf("interrupted: exit %d, %s%s", code, &out, &errOut)
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// No message is lost when a master is killed and its slave is elected. The consumer reads from both.
func TestDemoFailoverLosesNothing(t *testing.T) {
	long.Slow(t)
	t.Setenv(asTool, "1") // for the brokers
	temp := tempdir.OnDisk(t)
	t.Setenv("TMPDIR", temp)
	out := good(t, "demo", "failover", "--phase", "20ms", "--json")
	all := strings.SplitAfter(strings.TrimSpace(out), "\n")
	r := lines[failoverJSON](t, all[len(all)-1])[0]
	if r.Sent == 0 || r.Received < r.Sent || r.Lost != 0 || r.FromMaster == 0 || r.FromSlave == 0 {
		t.Errorf("%+v", r)
	}
	if !strings.Contains(out, "was elected; the producer continues") || r.PauseSeconds <= 0 {
		t.Error(out)
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}
