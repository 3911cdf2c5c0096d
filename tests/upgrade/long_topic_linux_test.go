package upgrade_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	embedded "github.com/warmlog/warmlog/node"
)

// Searches by key cover only the local log, so a long-lived topic keeps its segments as it did in release 0.6.
func TestArchiveOfRelease06FreesSegmentsOnlyOnRequest(t *testing.T) {
	t.Parallel()
	eachStore(t, "c77eae7-archive", func(t *testing.T, f fixture) {
		began, stored := time.Now(), time.UnixMilli(f.messages[0].StoreTimestamp)
		o := warmlog.Options{Retention: warmlog.Retention{MaxAge: time.Hour}, LockWait: time.Minute}
		o.Clock = func() time.Time { return stored.Add(24*time.Hour + time.Since(began)) }
		o.Archive.Bucket = archive.Dir(f.bucketDir())
		begin, _ := storetest.Open(t, f.dir(), warmlog.Options{}).Bounds()
		for _, o.Archive.FreeSegments = range []bool{false, true} {
			n, err := embedded.Open(t.Context(), f.dir(), embedded.Options{Store: o})
			storetest.Must(t, err)
			waitfor.Call(t, "the upload", n.Store().FlushArchive)
			_, err = n.Store().Retain(t.Context())
			if st := n.Store().Stats(); err != nil || st.Min > begin != o.Archive.FreeSegments {
				const format = "with FreeSegments %t the log begins at %d instead of %d: %v"
				t.Errorf(format, o.Archive.FreeSegments, st.Min, begin, err)
			}
			wantNumbered(t, n, "events", 7, 403)
			storetest.Must(t, n.Close())
		}
	})
}
