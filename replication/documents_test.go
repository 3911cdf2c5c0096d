package replication

import (
	"errors"
	"math"
	"testing"
)

// Documents of other nodes are rejected if they are too large, or their version is so high that they could never change
// again.
func TestLimitsOfDocuments(t *testing.T) {
	d := documents{all: map[string]Document{}}
	d.put(Document{Name: "topics", Version: 1, Data: make([]byte, 1000)})
	for _, row := range []struct {
		one  Document
		kept bool
	}{
		{Document{Name: "topics", Version: 2}, true},
		{Document{Name: "topics", Version: math.MaxInt64}, false},
		{Document{Name: "topics", Version: -1}, false},
		{Document{Name: "large", Version: 1, Data: make([]byte, maxDocuments)}, false},
		{Document{Name: "topics", Version: 3, Data: make([]byte, maxDocuments-200)}, true}, // replaces a smaller one
	} {
		if err := d.check(&row.one); (err == nil) != row.kept || err != nil && !errors.Is(err, errWire) {
			t.Errorf("%s, version %d, %d bytes: %v", row.one.Name, row.one.Version, len(row.one.Data), err)
		}
	}
	if d.put(Document{Name: "topics", Version: 2, Data: make([]byte, 10)}); d.bytes != len("topics")+10+100 {
		t.Errorf("%d bytes are counted", d.bytes)
	}
}
