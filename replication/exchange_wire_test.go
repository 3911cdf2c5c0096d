package replication

import (
	"encoding/binary"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// pipedExchange returns an exchange of a new node.
func pipedExchange(t *testing.T) *exchange {
	ours, _ := net.Pipe()
	x := newExchange(startNode(t, openEmpty(t), Options{}), newLink(ours, time.Minute))
	t.Cleanup(func() {
		ours.Close()
		x.link.work.Wait()
	})
	return x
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
		x := pipedExchange(t)
		for i, f := range frames {
			if err := x.receive(f.kind, []byte(f.content)); errors.Is(err, errWire) != (i == len(frames)-1) {
				t.Errorf("%s, frame %d: %v", what, i, err)
			}
		}
	}
}

func TestDocumentBeyondTheLimitsIsSkipped(t *testing.T) {
	x := pipedExchange(t)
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
