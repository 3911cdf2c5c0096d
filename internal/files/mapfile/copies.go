package mapfile

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

const (
	defaultCopyBytes = 16 << 20
	// copySweep is the interval at which unused copies are dropped.
	copySweep = 2 * time.Second
)

// Copies keeps parts of files that are not resident, within a limit. So a consumer with a backlog reads its queue once
// for many pulls, and leaves no page of it in the page cache. The zero value is ready for use.
type Copies struct {
	loading atomic.Int32 // see Loading

	mu     sync.Mutex // held with no other lock
	limit  int64
	size   int64
	bySlot map[*Slot][]*fileCopy // ascending; none contains a later one
	all    []*fileCopy           // in the order of eviction; includes dropped copies
	timer  *time.Timer           // calls sweep while there are copies
}

// fileCopy is a part of a file. Its bytes do not change.
type fileCopy struct {
	slot  *Slot
	from  int64
	bytes []byte // nil after it was dropped
	used  bool   // since the last sweep or attempt to evict it
}

func (f *fileCopy) end() int64 { return f.from + int64(len(f.bytes)) }

// Copies returns the copies of the files of a cache.
func (c *Cache) Copies() *Copies { return &c.copies }

// Limit returns the limit in bytes.
func (c *Copies) Limit() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.limit, defaultCopyBytes)
}

// SetLimit changes the limit.
func (c *Copies) SetLimit(limit int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limit
	c.evictLocked()
}

// Size returns the bytes of memory that the copies use.
func (c *Copies) Size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}

// Get returns the copy that contains a byte of a file, split before that byte. Both are nil if there is none.
func (c *Copies) Get(s *Slot, off int64) (before, after []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.findLocked(s, off)
	if one == nil {
		return nil, nil
	}
	one.used = true
	return one.bytes[:off-one.from], one.bytes[off-one.from:]
}

// findLocked returns the copy that contains a byte and reaches farthest, or nil.
func (c *Copies) findLocked(s *Slot, off int64) *fileCopy {
	known := c.bySlot[s]
	if i := firstAbove(known, off) - 1; i >= 0 && off < known[i].end() {
		return known[i]
	}
	return nil
}

// firstAbove returns the index of the first copy that begins above an offset.
func firstAbove(known []*fileCopy, off int64) int {
	return sort.Search(len(known), func(i int) bool { return known[i].from > off })
}

// Load reads up to n bytes of the open file of a slot, like [Cache.ReadPaced], and keeps them.
func (c *Copies) Load(s *Slot, f *File, off, n int64, direct bool) ([]byte, error) {
	c.loading.Add(1)
	defer c.loading.Add(-1)
	bytes := make([]byte, n)
	read, err := s.cache.ReadPaced(f, bytes, off, direct)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if read > 0 {
		c.add(s, off, bytes[:read])
	}
	return bytes[:read], nil
}

// Loading reports whether a file is being opened or copied.
func (c *Copies) Loading() bool { return c.loading.Load() > 0 }

func (c *Copies) add(s *Slot, off int64, bytes []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bySlot == nil {
		c.bySlot = map[*Slot][]*fileCopy{}
		c.timer = time.AfterFunc(copySweep, c.sweep)
	}
	one := &fileCopy{slot: s, from: off, bytes: bytes, used: true}
	if other := c.findLocked(s, off); other != nil && other.end() >= one.end() { // another reader was faster
		return
	}
	i := firstAbove(c.bySlot[s], off-1)
	for i < len(c.bySlot[s]) && c.bySlot[s][i].end() <= one.end() {
		c.dropLocked(c.bySlot[s][i])
	}
	c.bySlot[s] = slices.Insert(c.bySlot[s], i, one)
	c.all = append(c.all, one)
	c.size += int64(cap(bytes))
	c.evictLocked()
}

// Clear drops all copies.
func (c *Copies) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clearLocked()
}

func (c *Copies) clearLocked() {
	if c.timer != nil {
		c.timer.Stop()
	}
	c.bySlot, c.all = nil, nil
	c.size = 0
}

// evictLocked drops the oldest copies above the limit. Those in use get a second chance.
func (c *Copies) evictLocked() {
	for c.size > cmp.Or(c.limit, defaultCopyBytes) {
		one := c.all[0]
		c.all = c.all[1:]
		if one.used {
			one.used = false
			c.all = append(c.all, one)
		} else {
			c.dropLocked(one)
		}
	}
}

func (c *Copies) dropLocked(one *fileCopy) {
	c.size -= int64(cap(one.bytes))
	one.bytes = nil
	c.bySlot[one.slot] = slices.DeleteFunc(c.bySlot[one.slot], func(other *fileCopy) bool { return other == one })
	if len(c.bySlot[one.slot]) == 0 {
		delete(c.bySlot, one.slot)
	}
}

// sweep drops the copies that were not used since the last sweep.
func (c *Copies) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = slices.DeleteFunc(c.all, func(one *fileCopy) bool {
		if !one.used {
			c.dropLocked(one)
		}
		one.used = false
		return one.bytes == nil
	})
	if len(c.all) == 0 {
		c.clearLocked()
	} else {
		c.timer.Reset(copySweep)
	}
}
