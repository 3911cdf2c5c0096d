package readahead

import "testing"

func TestBuffersHaveTheRequestedSize(t *testing.T) {
	for _, n := range []int{1, 4 << 10, 4<<10 + 1, 64 << 10, 8 << 20, 8<<20 + 1} {
		b := NewBuffer(int64(n))
		if len(b.Bytes) != n || cap(b.Bytes) != n || len(b.memory) >= max(2*n, 4<<10+1) {
			t.Errorf("%d bytes: length %d, capacity %d, memory %d", n, len(b.Bytes), cap(b.Bytes), len(b.memory))
		}
		b.Release()
	}
}
