package upgrade_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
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

// In a store of the kind "branches", each of the first orders fills an object. So the catalogue has a full page.
const sharedOrders = 260

var branchName = regexp.MustCompile(`"branch":"([0-9a-f]{8})"`)

func largeOrder(n int) string { return fmt.Sprintf("%3000d", n) }

// leaveBranches lets a broker archive its orders. A restored copy, which is always of the last release, and the
// original then each trim some and add others. At last the copy takes the archive over.
func leaveBranches(t *testing.T, r release, f fixture) {
	bucket := f.bucketDir()
	storetest.Must(t, os.Mkdir(bucket, 0o755))
	serve := func(r release, dir string, trimBelow int64, from, to int) {
		n := newNode(t, dir)
		n.start(r, anyDiskUse, "--segment-size=4096", "--retention-bytes=65536", "--archive", bucket+"?max-delay=100ms")
		for i := from; i < to; i++ {
			n.client().retry(brokertest.Send("Orders", 0, largeOrder(i)))
		}
		r.run(t, "trim", "--broker", n.address(), "--topic", "Orders", "--queue", "0", "--below", itoa(trimBelow))
		n.client().retry(brokertest.Send("Last", 0, fmt.Sprint("after ", to)))
		waitfor.True(t, "the upload", func() bool {
			heads, _ := filepath.Glob(filepath.Join(bucket, "heads", "*")) // the pattern is valid
			return slices.ContainsFunc(heads, func(head string) bool {
				key := "heads/" + filepath.Base(head) // a later upload may have replaced it
				out, _ := lastRelease.try(t, "cat", bucket, "--head", key, "--topic", "Last", "--text")
				return bytes.Contains(out, fmt.Append(nil, "after ", to))
			})
		})
		n.client().ask(request(remoting.DeleteExpiredCommitLog, "", nil))
		waitfor.True(t, "retention", func() bool { return segments(t, layout.Store(dir)) <= 20 })
		n.stop()
	}
	serve(r, f.dir(), 1, 0, sharedOrders)
	lastRelease.run(t, "restore", bucket, f.path("copy"))
	serve(lastRelease, f.path("copy"), 200, 1000, 1005)
	serve(r, f.dir(), 100, sharedOrders, sharedOrders+3)

	branch := branchName.FindSubmatch(lastRelease.run(t, "inspect", bucket, "--json"))[1]
	lastRelease.run(t, "archive", "take-over", bucket, string(branch))
	f.write(t, "branch", branch)
}

// wantOrders checks that a store has the orders with the numbers in some ranges, which exclude their ends.
func wantOrders(t *testing.T, dir, bucket string, o warmlog.Options, ranges ...[2]int) {
	t.Helper()
	var want []string
	for _, r := range ranges {
		for n := r[0]; n < r[1]; n++ {
			want = append(want, fmt.Sprint(n))
		}
	}
	o.Archive.Bucket = archive.Dir(bucket)
	b, _ := openBroker(t, broker.Options{Dir: dir, Store: o})
	waitfor.Call(t, "the master", b.Node().Ready)
	waitfor.Call(t, "the upload", b.Store().FlushArchive)
	if got := strings.Fields(bodies(t, b.Store(), "Orders")); !slices.Equal(got, want) {
		t.Errorf("%s has the orders %v, want %v", dir, got, ranges)
	}
}

// Both stores continue their branches, and so do the stores that are restored from these.
func TestBranchesOfAnArchiveAreContinued(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-branches", func(t *testing.T, f fixture) {
		bucket, o := f.bucketDir(), warmlog.Options{Clock: f.clock(time.Minute)}
		for _, folder := range []string{"catalog/pages", "catalog/copies", "owners"} {
			if files, err := os.ReadDir(filepath.Join(bucket, folder)); len(files) == 0 {
				t.Fatalf("the archive has no %s: %v", folder, err)
			}
		}
		branch, err := os.ReadFile(f.path("branch"))
		storetest.Must(t, err)
		ofOriginal, ofCopy := [][2]int{{100, sharedOrders + 3}}, [][2]int{{200, sharedOrders}, {1000, 1005}}
		stores := map[string][][2]int{f.dir(): ofOriginal, f.path("copy"): ofCopy}
		for head, orders := range map[string][][2]int{"original": ofOriginal, string(branch): ofCopy} {
			dir := t.TempDir()
			_, err := offline.RestoreArchive(t.Context(), archive.Dir(bucket), dir, offline.RestoreOptions{Head: head})
			storetest.Must(t, err)
			stores[dir] = orders
		}
		for dir, orders := range stores {
			wantOrders(t, dir, bucket, o, orders...)
		}
	})
}
