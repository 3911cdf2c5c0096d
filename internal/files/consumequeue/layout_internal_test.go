package consumequeue

import (
	"testing"
	"unsafe"
)

// A field that moves into the line of another writer makes each append wait for another processor.
func TestAppendsAndDispatchWriteCacheLinesOfTheirOwn(t *testing.T) {
	const line = 64
	var q Queue
	read, appended := unsafe.Offsetof(q.numbered)/line, unsafe.Offsetof(q.next)/line
	from, to := unsafe.Offsetof(q.state)/line, unsafe.Offsetof(q.Batch)/line
	if size := unsafe.Sizeof(q); size%line != 0 || read >= from || to >= appended {
		t.Errorf("%d bytes; lines: all read up to %d, dispatch %d to %d, appends %d", size, read, from, to, appended)
	}
}
