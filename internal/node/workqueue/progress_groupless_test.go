package workqueue_test

import (
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The topic "audit" has no group, and its last message is older than a backlog of jobs that workers finish.
func TestProgressSparesATopicWithoutGroupsOnlyIfItsUserTrimsIt(t *testing.T) {
	long.WithoutRace(t)
	trim := func(n *node) { must(n.t, n.store.Trim(ctx, "audit", 0, 1)) }
	expire := func(n *node) {
		n.seconds.Add(120)
		n.retained()
		if first, end, _ := n.store.QueueBounds(ctx, "audit", 0); first != end {
			n.t.Fatalf("the messages %d to %d have not expired", first, end)
		}
	}
	remove := func(n *node) { must(n.t, n.store.DeleteTopic(ctx, "audit")) }
	type row struct {
		steps    []func(*node)
		isSpared bool
	}
	storetest.Each(t, map[string]row{
		"no trim":             {nil, false},
		"trimmed by its user": {[]func(*node){trim}, true},
		"trimmed by its age":  {[]func(*node){expire}, false},
		"trimmed by both":     {[]func(*node){trim, expire}, true},
		"trimmed and deleted": {[]func(*node){trim, remove}, false},
	}, func(t *testing.T, r row) {
		o := warmlog.Options{SegmentSize: smallSegment}
		o.Retention.TopicMaxAge = map[string]time.Duration{"audit": time.Minute}
		n := startIn(t, t.TempDir(), o, workqueue.Options{})
		storetest.Append(t, n.store, "audit", 0, 0, 2)
		for _, step := range r.steps {
			step(n)
		}
		end, _ := n.store.QueueEnd(ctx, "audit", 0)
		storetest.Append(t, n.store, "audit", 0, end, 1)
		const jobs = 1100 // their trims are enough for a summary in a file
		for range jobs {
			must(t, n.appendJob())
		}
		n.workOff(jobs)
		for below := range int64(jobs) {
			must(t, n.store.Trim(ctx, "jobs", 0, below+1))
		}
		n.retained()
		must(t, n.store.Checkpoint(ctx))

		limits := warmlog.Retention{MaxBytes: 2 * smallLimit, Interval: time.Hour}
		check := func(where string) {
			must(t, n.store.SetRetention(limits))
			if bytes := n.retained(); (bytes > limits.MaxBytes+smallSegment) != r.isSpared {
				t.Errorf("%s: the log has %d bytes, with a limit of %d", where, bytes, limits.MaxBytes)
			}
		}
		withFile, withRecords := storetest.CopyRunning(t, n.store.Dir()), storetest.CopyRunning(t, n.store.Dir())
		must(t, os.Remove(layout.Store(withRecords).Floors()))
		check("at the master")
		n = startIn(t, withFile, warmlog.Options{SegmentSize: smallSegment}, workqueue.Options{})
		check("after a kill")
		slave := warmlog.Options{SegmentSize: smallSegment, Role: getmessage.Slave}
		n = startIn(t, withRecords, slave, workqueue.Options{})
		check("at a slave")
	})
}
