package keyindex

import "sync"

// bucketBits gives a lookup 65,536 buckets. A bucket of a buffer that is due has eight keys on average.
const bucketBits = 16

// lookup is a hash table over the keys of a [Buffer]. With 400,000 keys, a search takes a few µs instead of 900.
//
// Searches build it, and each adds the keys that have arrived since the last one. So a store that is never searched
// spends neither time nor memory on it, and dispatch never waits for it. It takes 256 KiB, and 4 bytes for each key.
// Keys are numbered from 1 in the order of the buffer, and 0 ends a chain.
type lookup struct {
	mu     sync.Mutex
	newest []int32 // for each bucket, the number of its newest key
	prev   []int32 // for each key, the number of the previous key of its bucket; it only grows
}

// bucketOf scatters the hashes, whose low bits are similar for similar keys.
func bucketOf(hash int32) uint32 { return uint32(hash) * 0x9E3779B1 >> (32 - bucketBits) }

// chain returns the number of the newest key in the bucket of a hash, and the links to the older ones. keys are those
// that the buffer has lent. The chain omits later keys, which another search may have added.
func (l *lookup) chain(keys []pending, hash int32) (newest int32, prev []int32) {
	if len(keys) == 0 {
		return 0, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newest == nil {
		l.newest, l.prev = make([]int32, 1<<bucketBits), make([]int32, 0, len(keys))
	}
	for i := len(l.prev); i < len(keys); i++ {
		bucket := &l.newest[bucketOf(keys[i].hash)]
		l.prev = append(l.prev, *bucket)
		*bucket = int32(i + 1)
	}
	newest = l.newest[bucketOf(hash)]
	for int(newest) > len(keys) {
		newest = l.prev[newest-1]
	}
	return newest, l.prev
}
