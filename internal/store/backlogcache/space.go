package backlogcache

import (
	"cmp"
	"math"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

const (
	// The runs may fill the disk up to seven eighths of its lowest limit. Without a lower one, that limit is noLimit
	// percent. So a broker that warns at 75 % keeps runs up to 65 %.
	noLimit = 90
	// maxRuns bounds the memory of their list.
	maxRuns = 1 << 16
	// The runs leave this part of the inodes.
	inodeShare = 4
)

// room returns the bytes that runs may still take. It is negative if they must give up some.
func (c *Cache) room() int64 {
	dir := filepath.Dir(c.paths.BacklogCache())
	usage, err := fsutil.DiskUsage(dir)
	if free, all := fsutil.Inodes(dir); err != nil || usage.All <= 0 || free < all/inodeShare {
		return -c.size.Load() - 1 // the space is not known to be plentiful
	}
	limits, lowest := c.store.Limits(), noLimit
	for _, limit := range []int{limits.WarnAbove, limits.DeleteAbove, limits.RefuseAbove} {
		lowest = min(lowest, cmp.Or(limit, noLimit))
	}
	return min(usage.All/800*7*int64(lowest)-usage.Used, c.maxBytes-c.size.Load())
}

// makeRoom deletes runs of groups that were last active before a place in the log, so that a new run of some bytes
// fits. It deletes nothing and returns false if that would not suffice.
func (c *Cache) makeRoom(bytes, activeAt int64) bool {
	lacks, isFull := bytes-c.room(), len(c.list()) >= maxRuns
	if lacks <= 0 && !isFull {
		return true
	}
	victims, freed := c.victims(lacks, activeAt)
	if freed < lacks || len(victims) == 0 {
		return false
	}
	c.remove(func(r *run) bool { return victims[r] })
	return true
}

// removeMissing forgets the runs whose files were deleted by hand. Their size would count as space that can be freed.
func (c *Cache) removeMissing() {
	paths, err := fsutil.List(c.paths.BacklogCache()) // sorted
	c.remove(func(r *run) bool {
		_, found := slices.BinarySearch(paths, r.path(c.paths))
		return !found && err == nil
	})
}

// shrink deletes runs while the disk is too full for them.
func (c *Cache) shrink() {
	if room := c.room(); room < 0 {
		victims, _ := c.victims(-room, math.MaxInt64)
		c.remove(func(r *run) bool { return victims[r] })
	}
}

// victims returns runs with some bytes, or as many as there are, of groups that were last active before a place in the
// log. The least active group comes first, and of its runs the newest: it needs the others earlier.
func (c *Cache) victims(bytes, before int64) (_ map[*run]bool, freed int64) {
	activeAt := map[*run]int64{}
	var candidates []*run
	for _, r := range c.list() {
		for _, group := range r.Groups {
			activeAt[r] = max(activeAt[r], c.activity[group].at)
		}
		if activeAt[r] < before {
			candidates = append(candidates, r)
		}
	}
	slices.SortFunc(candidates, func(a, b *run) int {
		return cmp.Or(cmp.Compare(activeAt[a], activeAt[b]), cmp.Compare(b.From, a.From))
	})
	victims := map[*run]bool{}
	for _, r := range candidates {
		victims[r], freed = true, freed+r.Size
		if freed >= bytes {
			break
		}
	}
	return victims, freed
}
