package replication

import (
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// pipedExchange returns an exchange of a new node, and the other end of its connection.
func pipedExchange(t *testing.T, version int) (*exchange, *link) {
	ours, theirs := net.Pipe()
	x := newExchange(startNode(t, openEmpty(t), Options{}), newLink(ours, time.Minute))
	x.version = version
	other := newLink(theirs, time.Minute)
	storetest.Must(t, other.trust())
	t.Cleanup(func() {
		ours.Close()
		x.link.work.Wait()
	})
	return x, other
}

// A node of version 4 knows no parts, acknowledges nothing, and ends a connection with a larger frame.
func TestVersion4GetsWholeDocumentsThatFitAFrame(t *testing.T) {
	x, old := pipedExchange(t, 4)
	var want []string
	for i := range 2 * documentWindow {
		want = append(want, string(rune('b'+i)))
		storetest.Must(t, x.n.ShareDocument(Document{Name: want[i], Data: make([]byte, partSize+1)}))
	}
	storetest.Must(t, x.n.ShareDocument(Document{Name: "a", Data: make([]byte, 13<<20)}))
	storetest.Must(t, x.receive(kindDocument, []byte(`{"name":"theirs","version":1}`)))
	x.n.documents.enlist(t.Context(), x)
	x.link.work.Go(func() { x.run(t.Context()) })
	var got []string
	for range want {
		b, err := old.expect(kindDocument)
		storetest.Must(t, err)
		d, err := decode[Document](kindDocument, b)
		storetest.Must(t, err)
		got = append(got, d.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("received %q, want %q", got, want)
	}
	waitfor.Call(t, "the flush", x.n.FlushDocuments)
}

func TestInvalidFramesOfDocumentsEndTheConnection(t *testing.T) {
	type frame struct {
		kind    kind
		content string
	}
	head := frame{kindDocumentHead, `{"name":"a","version":1,"size":3}`}
	for what, frames := range map[string][]frame{
		"a part without a head":       {{kindDocumentPart, "abc"}},
		"a part beyond the end":       {head, {kindDocumentPart, "ab"}, {kindDocumentPart, "cd"}},
		"two heads":                   {head, head},
		"a negative size":             {{kindDocumentHead, `{"name":"a","size":-1}`}},
		"a short acknowledgement":     {{kindDocumentAck, "1"}},
		"more acknowledged than sent": {{kindDocumentAck, string(binary.BigEndian.AppendUint64(nil, 1))}},
	} {
		x, _ := pipedExchange(t, partsVersion)
		for i, f := range frames {
			if err := x.receive(f.kind, []byte(f.content)); errors.Is(err, ErrWire) != (i == len(frames)-1) {
				t.Errorf("%s, frame %d: %v", what, i, err)
			}
		}
	}
}

func TestDocumentBeyondTheLimitsIsSkipped(t *testing.T) {
	x, _ := pipedExchange(t, partsVersion)
	storetest.Must(t, x.n.ShareDocument(Document{Name: "own", Data: make([]byte, maxDocuments-1000)}))
	storetest.Must(t, x.receive(kindDocumentHead, []byte(`{"name":"large","version":1,"size":2000}`)))
	storetest.Must(t, x.receive(kindDocumentPart, make([]byte, 2000)))
	storetest.Must(t, x.receive(kindDocument, []byte(`{"name":"small","version":1}`)))
	x.link.work.Wait()
	_, hasLarge := x.n.Document("large")
	if _, hasSmall := x.n.Document("small"); hasLarge || !hasSmall {
		t.Errorf("the node has the large document: %v, the small one: %v", hasLarge, hasSmall)
	}
}
