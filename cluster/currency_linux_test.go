package cluster_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Its consumers may need their tables to free that disk.
func TestStaticMasterOfAFullSlaveGoesOnAnswering(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all, disk := newPeers(t, 2), disktest.Tmpfs.New(t, 16)
		all[1].dir = filepath.Join(disk, "store")
		all.openStatic(0, 1, true)
		all.openStatic(1, 1, true)
		all.settled()[0].set("key", "value")
		storetest.FillDisk(t, all[1].Store(), disk)
		waitfor.True(t, "the end of the space that the slave has allocated", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := all[0].Append(ctx, ballast(200<<10)); err == nil {
				return false
			}
			time.Sleep(3 * deadAfter)
			return all[1].Store().Stats().Written < all[0].Store().Stats().Written
		})
		all[0].readsAtOnce()
		all[1].isStale("")
	})
}
