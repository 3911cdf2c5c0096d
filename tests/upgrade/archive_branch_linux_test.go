package upgrade_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/offline"
)

// archivedOrders returns a closed store with 300 messages, most of which only its archive has.
func archivedOrders(t *testing.T) (dir, bucket string, o warmlog.Options) {
	dir, bucket = t.TempDir(), t.TempDir()
	o = warmlog.Options{SegmentSize: 64 << 10, Archive: warmlog.Archive{Bucket: archive.Dir(bucket)}}
	o.Retention.MaxBytes = 128 << 10
	s := open(t, dir, o)
	for offset := range int64(300) {
		_, err := s.Append(t.Context(), storetest.Message("orders", 0, offset, 1024))
		storetest.Must(t, err)
	}
	waitfor.Call(t, "the upload", s.FlushArchive)
	_, err := s.Retain(t.Context())
	storetest.Must(t, err)
	storetest.Must(t, s.Close())
	return dir, bucket, o
}

func objectsIn(t *testing.T, bucket string) []string {
	all, err := filepath.Glob(filepath.Join(bucket, "data", "*"))
	storetest.Must(t, err)
	return all
}

func awaitDeletion(t *testing.T, path string) {
	t.Helper()
	waitfor.True(t, "the deletion of "+path, func() bool {
		_, err := os.Stat(path)
		return os.IsNotExist(err)
	})
}

func TestMasterOfLastReleaseAndABranchSpareEachOther(t *testing.T) {
	t.Parallel()
	dir, bucket, o := archivedOrders(t)
	copied, first := t.TempDir(), objectsIn(t, bucket)[0] // neither will need that object
	_, err := offline.RestoreArchive(t.Context(), o.Archive.Bucket, copied, offline.RestoreOptions{})
	storetest.Must(t, err)
	o.Archive.Grace = time.Second
	s := open(t, copied, o)
	storetest.Must(t, s.Trim(t.Context(), "orders", 0, 200))
	storetest.Append(t, s, "orders", 0, 300, 5)
	waitfor.Call(t, "the upload", s.FlushArchive)

	lastRelease.run(t, "trim", dir, "--topic", "orders", "--below", "100")
	original := newNode(t, dir)
	original.start(lastRelease, anyDiskUse, "--archive", bucket+"?grace=1s")
	waitfor.Text(t, "the sweep", warmlog.ArchiveForked, original.log.String)
	awaitDeletion(t, first)
	original.stop()
	for head, want := range map[string]int{"original": 200, s.Stats().Archive.Branch: 105} {
		today.run(t, "verify", bucket, "--head", head)
		if got := bytes.Count(today.run(t, "cat", bucket, "--head", head), []byte("\n")); got != want {
			t.Errorf("the branch %s has %d messages, want %d", head, got, want)
		}
	}
}

func TestArchiveOfRelease06ExpiresWithoutANewStep(t *testing.T) {
	t.Parallel()
	eachStore(t, "c77eae7-archive", func(t *testing.T, f fixture) {
		began, stored := time.Now(), time.UnixMilli(f.messages[0].StoreTimestamp)
		o := warmlog.Options{Retention: warmlog.Retention{Interval: 50 * time.Millisecond}, LockWait: time.Minute}
		o.Clock = func() time.Time { return stored.Add(time.Hour + time.Since(began)) }
		o.Archive = warmlog.Archive{Bucket: archive.Dir(f.bucketDir()), MaxAge: time.Minute, Grace: time.Second}
		first := objectsIn(t, f.bucketDir())[0]
		n, err := embedded.Open(t.Context(), f.dir(), embedded.Options{Store: o})
		storetest.Must(t, err)
		defer n.Close()
		awaitDeletion(t, first)
		s := n.Store()
		st := s.Stats()
		if st.Archive.Branch != "original" || storetest.Condition(s, warmlog.ArchiveForked, "") != nil {
			t.Errorf("the branch is %s: %v", st.Archive.Branch, st.Conditions)
		}
	})
}
