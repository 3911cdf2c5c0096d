package offline_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/offline"
)

func archivedIn(bucket string) warmlog.Options {
	return warmlog.Options{SegmentSize: 1 << 16, NoIndex: true, Archive: warmlog.Archive{Bucket: archive.Dir(bucket)}}
}

func openArchivingNode(t *testing.T, dir, bucket string) *node.Node {
	t.Helper()
	n, err := node.Open(t.Context(), dir, node.Options{Store: archivedIn(bucket)})
	storetest.Must(t, err)
	t.Cleanup(func() { _ = n.Close() })
	waitfor.Call(t, "a master", n.Ready)
	return n
}

func mustRestore(t *testing.T, bucket, head string) (string, *offline.Restored) {
	t.Helper()
	dir, before := filepath.Join(t.TempDir(), "store"), storetest.Tree(t, bucket)
	r, err := offline.RestoreArchive(t.Context(), archive.Dir(bucket), dir, offline.RestoreOptions{Head: head})
	storetest.Must(t, err)
	if !maps.Equal(before, storetest.Tree(t, bucket)) {
		t.Error("the bucket has changed")
	}
	return dir, r
}

// archiveWithOffsets returns an archive with 10 messages in queue 0 of orders, and with a file of offsets.
func archiveWithOffsets(t *testing.T, text string) (bucket string) {
	dir, bucket := t.TempDir(), t.TempDir()
	s := storetest.Create(t, dir, archivedIn(bucket))
	storetest.Must(t, tables.NewFile(layout.Store(dir).Offsets(), tables.Origin{}).Save([]byte(text)))
	storetest.Append(t, s, "orders", 0, 0, 10)
	waitfor.Call(t, "the upload", s.FlushArchive)
	storetest.Must(t, s.Close())
	return bucket
}

func TestArchiveKeepsItsTableIfTheFileBecomesCorrupt(t *testing.T) {
	t.Parallel()
	dir, bucket := t.TempDir(), t.TempDir()
	s, path := storetest.Create(t, dir, archivedIn(bucket)), layout.Store(dir).Offsets()
	storetest.Must(t, tables.NewFile(path, tables.Origin{}).Save([]byte(`{"offsetTable":{"orders@billing":{0:1}}}`)))
	storetest.Append(t, s, "orders", 0, 0, 10)
	waitfor.Call(t, "the first upload", s.FlushArchive)
	storetest.Flip(t, path, 60, 0)
	storetest.Append(t, s, "orders", 0, 10, 10)
	waitfor.Call(t, "the second upload", s.FlushArchive)
	storetest.Must(t, s.Close())
	if _, r := mustRestore(t, bucket, ""); r.Messages != 20 || r.Offsets != 1 {
		t.Errorf("%+v", r)
	}
}

// wantConsumed checks that a group gets exactly the offsets [next, end) of queue 0.
func wantConsumed(t *testing.T, n *node.Node, topic, group string, next, end int64) {
	t.Helper()
	done := errors.New("done")
	handle := func(records []message.View) error {
		for i := range records {
			if err := storetest.Check(&records[i], topic, 0, next); err != nil {
				return err
			}
			next++
		}
		if next == end {
			return done
		}
		return nil
	}
	waitfor.Call(t, "the messages of "+topic+" for "+group, func(ctx context.Context) error {
		if err := n.Consume(ctx, node.ConsumeOptions{Topic: topic, Group: group}, handle); !errors.Is(err, done) {
			return err
		}
		return nil
	})
}

func TestRestoredNodeContinuesQueuesAndGroups(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	lost, bucket := t.TempDir(), t.TempDir()
	n := openArchivingNode(t, lost, bucket)
	storetest.Append(t, n.Store(), "renewed", 0, 0, 50)
	storetest.Must(t, n.DeleteTopic(t.Context(), "renewed"))
	for _, topic := range []string{"orders", "renewed", "trimmed"} {
		storetest.Append(t, n.Store(), topic, 0, 0, 300)
		storetest.Must(t, n.Commit(topic, "billing", 0, 120))
	}
	storetest.Must(t, n.Trim(t.Context(), "trimmed", 0, 100))
	storetest.Must(t, n.Close()) // saves the offsets
	n = openArchivingNode(t, lost, bucket)
	storetest.Append(t, n.Store(), "last", 0, 0, 1)
	waitfor.Call(t, "the upload", n.Store().FlushArchive)
	storetest.Must(t, n.Close())

	dir, r := mustRestore(t, bucket, "")
	if r.Messages != 801 || r.Queues != 4 || r.Offsets != 3 || len(r.OtherHeads) != 0 {
		t.Errorf("%+v", r)
	}
	if _, corrupt := storetest.Verify(t, dir); len(corrupt) > 0 {
		t.Error(corrupt)
	}
	storetest.Must(t, openArchivingNode(t, dir, bucket).Close())
	n = openArchivingNode(t, dir, bucket)
	for topic, first := range map[string]int64{"orders": 0, "renewed": 0, "trimmed": 100} {
		storetest.Append(t, n.Store(), topic, 0, 300, 5)
		wantConsumed(t, n, topic, "billing", 120, 305)
		wantConsumed(t, n, topic, "new", first, 305)
	}
	waitfor.Call(t, "the take-over", n.Store().TakeOverArchive)
	waitfor.State(t, "a store without conditions", func() (string, bool) {
		all := n.Store().Stats().Conditions
		return fmt.Sprint(all), len(all) == 0
	})
	if stats := n.Store().Stats().Archive; stats.LostBytes > 0 || stats.Branch != r.Branch {
		t.Errorf("%+v", stats)
	}
	storetest.Must(t, n.Close())

	dir, _ = mustRestore(t, bucket, "")
	wantConsumed(t, openArchivingNode(t, dir, bucket), "orders", "third", 0, 305)
}

func TestRestoreFitsOffsetsToTheArchive(t *testing.T) {
	t.Parallel()
	bucket := archiveWithOffsets(t, `{
		"offsetTable": {"orders@within": {"0": 4}, "orders@beyond": {"0": 25}, "orders@renewed": {"0": 2},
			"orders@results": {"0": 7}, "later@beyond": {"0": 3}},
		"warmlogPositions": {"positions": {"orders@within": {"0": [9, 0, 0]},
			"orders@renewed": {"0": [9, 0, 0, 900000, 0]}, "orders@results": {"0": [9, 0, 0, 0, 900000]}}}}`)
	dir, r := mustRestore(t, bucket, "")
	for _, want := range []string{`"orders" that group "beyond" has consumed`, `commits of group "results"`} {
		if !strings.Contains(strings.Join(r.Lacks, "\n"), want) {
			t.Errorf("no %s in %q", want, r.Lacks)
		}
	}
	n := openArchivingNode(t, dir, bucket)
	storetest.Append(t, n.Store(), "orders", 0, 10, 30)
	for group, first := range map[string]int64{"within": 4, "beyond": 10, "renewed": 10, "results": 7} {
		wantConsumed(t, n, "orders", group, first, 40)
	}
	wantConsumed(t, n, "later", "beyond", 0, storetest.Append(t, n.Store(), "later", 0, 0, 5))
}

func TestRestoreGoesOnWithoutUnusableTables(t *testing.T) {
	t.Parallel()
	missing := archiveWithOffsets(t, `{"offsetTable": {}}`)
	storetest.Must(t, os.RemoveAll(filepath.Join(missing, "config")))
	for _, bucket := range []string{missing, archiveWithOffsets(t, `{}`)} {
		dir, r := mustRestore(t, bucket, "")
		if !strings.HasPrefix(r.Lacks[len(r.Lacks)-1], "the table") {
			t.Errorf("%q", r.Lacks)
		}
		wantConsumed(t, openArchivingNode(t, dir, bucket), "orders", "new", 0, 10)
	}
}

func TestRestoreTakesTheOwnerUnlessAnotherBranchHasNewerMessages(t *testing.T) {
	t.Parallel()
	bucket := archiveWithOffsets(t, "")
	run := func(use func(*node.Node)) (branch string) {
		dir, r := mustRestore(t, bucket, "original")
		n := openArchivingNode(t, dir, bucket)
		use(n)
		waitfor.Call(t, "the upload", n.Store().FlushArchive)
		storetest.Must(t, n.Close())
		return r.Branch
	}
	run(func(n *node.Node) { storetest.Must(t, n.DeleteTopic(t.Context(), "orders")) })
	_, owner := mustRestore(t, bucket, "")
	if owner.Messages != 10 || len(owner.OtherHeads) != 1 {
		t.Fatalf("beside a rehearsal: %+v", owner)
	}

	later := run(func(n *node.Node) { storetest.Append(t, n.Store(), "orders", 0, 10, 2) })
	_, err := offline.RestoreArchive(t.Context(), archive.Dir(bucket), t.TempDir(), offline.RestoreOptions{})
	if text := fmt.Sprint(err); !strings.Contains(text, later) || !strings.Contains(text, "RestoreOptions.Head") {
		t.Fatalf("beside newer messages: %v", err)
	}
	for head, want := range map[string]int64{later: 12, owner.Head: 10, owner.OtherHeads[0]: 0} {
		if _, r := mustRestore(t, bucket, head); r.Messages != want || len(r.OtherHeads) != 2 {
			t.Errorf("%s: %+v", head, r)
		}
	}
}

func TestRestoreReportsNoMessageOfAMissingObject(t *testing.T) {
	t.Parallel()
	bucket := archiveWithOffsets(t, "")
	objects, err := filepath.Glob(filepath.Join(bucket, "data", "*"))
	storetest.Must(t, err)
	for _, harm := range []error{os.Truncate(objects[0], 10), nil} {
		storetest.Must(t, harm)
		_, r := mustRestore(t, bucket, "")
		if r.Messages != 0 || !strings.Contains(strings.Join(r.Lacks, "\n"), filepath.Base(objects[0])) {
			t.Errorf("%+v", r)
		}
		storetest.Must(t, os.RemoveAll(objects[0]))
	}
}

func TestFailedRestoreLeavesNoStore(t *testing.T) {
	t.Parallel()
	bucket, dir := archiveWithOffsets(t, ""), t.TempDir()
	wantRefused := func(want, bucket, dir string, o offline.RestoreOptions) {
		t.Helper()
		_, err := offline.RestoreArchive(t.Context(), archive.Dir(bucket), dir, o)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	wantRefused("has no archive", t.TempDir(), dir, offline.RestoreOptions{})
	wantRefused("no such head", bucket, dir, offline.RestoreOptions{Head: "other"})
	wantRefused("QueueFileSize", bucket, dir, offline.RestoreOptions{QueueFileSize: 7})
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v, %v", left, err)
	}

	dir, _ = mustRestore(t, bucket, "")
	wantRefused("not empty", bucket, dir, offline.RestoreOptions{})
	storetest.Must(t, os.Mkdir(layout.Store(dir).Restoring(), 0o755)) // as after a kill
	wantRefused("interrupted", bucket, dir, offline.RestoreOptions{})
	for _, o := range []warmlog.Options{{}, {ReadOnly: true}, {AcceptLoss: true}} {
		if _, err := warmlog.Open(dir, o); !errors.Is(err, layout.ErrNoStore) {
			t.Errorf("Open returns %v", err)
		}
	}
}

func TestRepeatedRestoreReplacesAnInterruptedOne(t *testing.T) {
	t.Parallel()
	bucket := archiveWithOffsets(t, "")
	for _, hasMoved := range []bool{false, true} {
		paths := layout.Store(t.TempDir())
		storetest.Must(t, os.MkdirAll(filepath.Join(paths.Restoring(), "warmlog"), 0o755))
		if hasMoved {
			storetest.Must(t, os.MkdirAll(filepath.Join(paths.Config(), "partial"), 0o755))
			list := filepath.Join(paths.Restoring(), ".moved")
			storetest.Must(t, os.WriteFile(list, []byte("config\nwarmlog"), 0o644))
		}
		restore := func() error {
			_, err := offline.RestoreArchive(t.Context(), archive.Dir(bucket), string(paths), offline.RestoreOptions{})
			return err
		}
		running, err := layout.LockRestore(paths)
		storetest.Must(t, err)
		if err := restore(); !errors.Is(err, layout.ErrLocked) {
			t.Errorf("beside another restore, the call returns %v", err)
		}
		storetest.Must(t, running.Release())
		storetest.Must(t, restore())
		if _, err := os.Stat(filepath.Join(paths.Config(), "partial")); err == nil {
			t.Error("a file of the interrupted restore is left")
		}
		wantConsumed(t, openArchivingNode(t, string(paths), bucket), "orders", "billing", 0, 10)
	}
}
