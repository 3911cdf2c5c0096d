package keyindex

import "testing"

func TestFullBufferShrinksAfterItsWrite(t *testing.T) {
	b := Buffer{keys: make([]pending, maxHeld)}
	b.Drop(maxHeld - 1)
	if b.Len() != 1 || cap(b.keys) > maxBuffered {
		t.Errorf("%d keys, and room for %d", b.Len(), cap(b.keys))
	}
}
