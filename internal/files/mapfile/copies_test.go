package mapfile

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// Readers at random offsets, and many groups in one queue, need many copies of a file.
func TestCopiesWithinTheLimitAreFound(t *testing.T) {
	content := make([]byte, 100_000)
	random := rand.NewChaCha8([32]byte{})
	_, _ = random.Read(content) // never fails
	chance := rand.New(random)
	var c Copies
	defer c.Clear()
	var slot Slot
	reach := make([]int, len(content)) // the farthest end of a copy with each byte
	for range 300 {
		from := chance.IntN(len(content)/100) * 100
		to := min(from+1+chance.IntN(1000), len(content))
		c.add(&slot, int64(from), content[from:to:to])
		for at := from; at < to; at++ {
			reach[at] = max(reach[at], to)
		}
	}
	for at, to := range reach {
		if _, got := c.Get(&slot, int64(at)); !bytes.Equal(got, content[at:max(to, at)]) {
			t.Fatalf("%d bytes at %d, want those up to %d", len(got), at, to)
		}
	}
}

func TestCopiesKeepToTheirLimit(t *testing.T) {
	const limit, size = 10_000, 1000
	var c Copies
	defer c.Clear()
	c.SetLimit(limit)
	var slot Slot
	for off := int64(0); off < 10*limit; off += size {
		c.add(&slot, off, make([]byte, size))
		if _, newest := c.Get(&slot, off); len(newest) != size || c.Size() > limit {
			t.Fatalf("at %d: %d bytes of the newest copy, %d in all", off, len(newest), c.Size())
		}
	}
}
