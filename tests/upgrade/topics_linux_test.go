package upgrade_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/offline"
)

// These describe the store that testdata/topics leaves.
var (
	leftTopics = []embedded.Topic{
		{Name: "again", Queues: 1},
		{Name: "counted", Queues: 1, MaxMessages: 5},
		{Name: "empty", Queues: 3},
		{Name: "events", Queues: 2, Metadata: []byte{0, 0xff}, MaxAge: embedded.Forever},
		{Name: "sized", Queues: 1, MaxBytes: 4000, MaxAge: 100 * 365 * 24 * time.Hour},
	}
	leftHeaders = []message.Header{{Name: "TAGS", Value: []byte{0, 1, 2, 0xff}}, {Name: " ä "}}
)

func numberedBody(offset int64) string { return fmt.Sprintf("%1000d", offset) }

// leaveTopics runs testdata/topics.
func leaveTopics(t *testing.T, r release, f fixture) {
	program := r.program(t, "./tests/upgrade/testdata/topics")
	args := []string{"-dir", f.dir(), fmt.Sprint("-killed=", f.isKilled())}
	if f.isOfKind("archive") {
		storetest.Must(t, os.MkdirAll(f.bucketDir(), 0o755))
		args = append(args, "-archive", f.bucketDir())
	}
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// openNode opens a node in a directory, with the archive of the fixture.
func (f fixture) openNode(t *testing.T, dir string) *embedded.Node {
	o := warmlog.Options{LockWait: time.Minute}
	if f.isOfKind("archive") {
		o.Archive.Bucket = archive.Dir(f.bucketDir())
	}
	n, err := embedded.Open(t.Context(), dir, embedded.Options{Store: o})
	storetest.Must(t, err)
	t.Cleanup(func() { _ = n.Close() }) // the test closes it if it checks the error
	return n
}

// wantNumbered checks that a reader gets the messages between two offsets, with their bodies and headers.
func wantNumbered(t *testing.T, n *embedded.Node, topic string, next, end int64) {
	t.Helper()
	for v, err := range n.Store().Messages(t.Context(), topic, 0, 0) {
		storetest.Must(t, err)
		headers := v.CloneHeaders()
		isNext := v.QueueOffset() == next && string(v.Body()) == numberedBody(next)
		if !isNext || !reflect.DeepEqual(headers, leftHeaders) {
			t.Fatalf("%s has message %d with the headers %q, want message %d", topic, v.QueueOffset(), headers, next)
		}
		next++
	}
	if next != end {
		t.Errorf("%s ends at %d, want %d", topic, next, end)
	}
}

func wantOffset(t *testing.T, n *embedded.Node, topic, group string, want int64) {
	t.Helper()
	if offset, _, err := n.Offset(t.Context(), topic, group, 0); err != nil || offset != want {
		t.Errorf("%s is at %d of %s, want %d: %v", group, offset, topic, want, err)
	}
}

// continueTopics checks that a node shows all that leaveTopics has left, and that the limits apply to new messages.
func continueTopics(t *testing.T, f fixture) {
	ctx := t.Context()
	for added := range int64(2) { // Close saves the snapshots
		n := f.openNode(t, f.dir())
		if topics, err := n.Topics(ctx); err != nil || !reflect.DeepEqual(topics, leftTopics) {
			t.Errorf("the topics are %+v: %v", topics, err)
		}
		if begin, _ := n.Store().Bounds(); f.isOfKind("archive") && begin == 0 {
			t.Fatal("the store does not need its archive")
		}
		wantOffset(t, n, "events", "billing", 20)
		wantOffset(t, n, "events", "dismissed", 0)
		wantOffset(t, n, "again", "billing", 0)
		for topic, left := range map[string]struct{ first, end int64 }{
			"events": {7, 403}, "again": {0, 2}, "counted": {7 + added, 12}, "sized": {9 + added, 12},
		} {
			end := left.end + added
			wantNumbered(t, n, topic, left.first, end)
			m := message.Message{Topic: topic, Body: []byte(numberedBody(end)), Headers: leftHeaders}
			_, err := n.Append(ctx, &m)
			storetest.Must(t, err)
		}
		if f.isOfKind("archive") {
			waitfor.Call(t, "the upload", n.Store().FlushArchive)
		}
		storetest.Must(t, n.Store().Dispatch(ctx))
		_, err := n.Store().Retain(ctx)
		storetest.Must(t, err)
		storetest.Must(t, n.Close())
	}
}

func TestTopicsDeletionsAndArchivesAreContinued(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-topics*", continueTopics)
	eachStore(t, "*-archive*", continueTopics)
}

func TestArchivesOfReleasesAreRestored(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-archive-killed", func(t *testing.T, f fixture) {
		dir := t.TempDir()
		_, err := offline.RestoreArchive(t.Context(), archive.Dir(f.bucketDir()), dir, offline.RestoreOptions{})
		storetest.Must(t, err)
		n := f.openNode(t, dir)
		wantNumbered(t, n, "events", 7, 400)
		wantOffset(t, n, "events", "billing", 20)
		if got, err := n.Topic(t.Context(), "counted"); err != nil || got.MaxMessages != 5 {
			t.Errorf("the topic is %+v: %v", got, err)
		}
	})
}

// A release that knows no archive would delete segments before their upload, so the store has a format of its own.
func TestStoresWithAnArchiveKeepFormat3(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-archive*", func(t *testing.T, f fixture) {
		for _, writer := range []string{"the release", "the working tree"} {
			if state, err := os.ReadFile(f.State()); err != nil || bytes.Count(state, []byte("warmlog3")) != 2 {
				t.Errorf("after %s, the state file has not two slots of format 3: %v", writer, err)
			}
			storetest.Must(t, f.openNode(t, f.dir()).Close())
		}
	})
}
