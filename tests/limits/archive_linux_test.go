package limits_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

func TestOnlyATopicWithALimitLeavesAShortDiskToTheArchive(t *testing.T) {
	long.Slow(t)
	type row struct {
		quiet     node.Topic
		keyWindow time.Duration
		leaves    bool
	}
	bubble.Each(t, map[string]row{
		"an age":      {quiet: node.Topic{MaxAge: 365 * 24 * time.Hour}, leaves: true},
		"bytes":       {quiet: node.Topic{MaxBytes: mib}, leaves: true},
		"no limit":    {},
		"for ever":    {quiet: node.Topic{MaxAge: node.Forever}},
		"unique keys": {quiet: node.Topic{MaxBytes: mib}, keyWindow: time.Hour},
	}, func(t *testing.T, r row) {
		ctx := t.Context()
		o := warmlog.Options{Archive: warmlog.Archive{Bucket: archive.Dir(t.TempDir())}}
		o.Deduplication.Window = r.keyWindow
		n := openNode(t, volume(t, 48), node.Options{Store: o})
		r.quiet.Name = quiet
		must(t, n.CreateTopic(ctx, r.quiet))
		must(t, n.CreateTopic(ctx, node.Topic{Name: topic, MaxMessages: 10}))
		_, err := n.Append(ctx, storetest.Message(quiet, 0, 0, 100))
		must(t, err)

		hasLookedAtHalf := false
		refusal := fill(t, n, func() {
			if used, all, _ := n.Store().Disk(); !hasLookedAtHalf && used > all/2 {
				waitfor.Call(t, "the upload", n.Store().FlushArchive)
				if deleted, err := n.Store().Retain(ctx); len(deleted) > 0 || err != nil {
					t.Fatalf("a disk that is half full loses %v: %v", deleted, err)
				}
				hasLookedAtHalf = true
			}
		})
		if hasLeft := n.Store().Stats().Min > 0; hasLeft != r.leaves || isNoSpace(refusal) == r.leaves {
			t.Errorf("the log begins at %d, and producers get %v", n.Store().Stats().Min, refusal)
		}
		storetest.Whole(t, n.Store(), quiet, 0, 1)
	})
}
