package replication

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// Document is data of the embedding broker that all nodes share, such as topics or consumer offsets. Nodes exchange
// documents in both directions, and the highest version wins.
type Document struct {
	Name    string `json:"name"`
	Version int64  `json:"version"` // a time in ns: see [Node.SetDocument]
	Data    []byte `json:"data"`
}

// documents has the newest known version of each document.
type documents struct {
	// receiving is held during Options.Received and master.shareSlaves. It is taken before mu.
	receiving sync.Mutex
	mu        sync.Mutex
	all       map[string]Document // guarded by mu
	bytes     int                 // of all; guarded by mu
}

// Limits for documents of other nodes.
const (
	maxDocuments = 256 << 20 // bytes of all documents
	maxVersion   = 1 << 62   // far beyond the current time in ns; a document with the highest version could not change again
)

func (d *Document) bytes() int { return len(d.Name) + len(d.Data) + 100 }

// check returns an error if a document of another node exceeds the limits.
func (d *documents) check(one *Document) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	old := d.all[one.Name]
	if one.Version < 0 || one.Version > maxVersion || d.bytes+one.bytes()-old.bytes() > maxDocuments {
		return fmt.Errorf("%w: document %.50q with version %d and %d bytes exceeds the limits; all documents have %d bytes", ErrWire, one.Name, one.Version, len(one.Data), d.bytes)
	}
	return nil
}

// put stores a document if it is newer than the known version, and reports whether it is.
func (d *documents) put(one Document) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	old, there := d.all[one.Name]
	if there && old.Version >= one.Version {
		return false
	}
	if there {
		d.bytes -= old.bytes()
	}
	d.bytes += one.bytes()
	d.all[one.Name] = one
	return true
}

// newer returns the documents that are newer than the given versions, sorted by name.
func (d *documents) newer(theirs map[string]int64) (list []Document) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, one := range d.all {
		if version, there := theirs[name]; !there || version < one.Version {
			list = append(list, one)
		}
	}
	slices.SortFunc(list, func(a, b Document) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// SetDocument sends a document to the other nodes, including those that connect later. It returns false if this
// node has the same or a higher version. With version 0, the document gets the next version, unless its data are
// unchanged. The caller must not change the data afterwards. A document of about 12 MiB or more is logged, and not sent.
func (n *Node) SetDocument(d Document) bool {
	if d.Version == 0 {
		known, ok := n.Document(d.Name)
		if ok && bytes.Equal(known.Data, d.Data) {
			return false
		}
		d.Version = max(time.Now().UnixNano(), known.Version+1) // the clock of another node may be ahead
	}
	newer := n.documents.put(d)
	if newer {
		n.changed.Changed()
	}
	return newer
}

// Document returns the newest version of a document that this node has.
func (n *Node) Document(name string) (d Document, ok bool) {
	n.documents.mu.Lock()
	defer n.documents.mu.Unlock()
	d, ok = n.documents.all[name]
	return d, ok
}

// exchange exchanges documents with another node: first all, later those that change.
type exchange struct {
	n      *Node
	link   *link
	theirs map[string]int64 // versions that the other node has, as far as known; guarded by documents.mu
}

func newExchange(n *Node, l *link) *exchange {
	return &exchange{n: n, link: l, theirs: map[string]int64{}}
}

// has records the version of a document that the other node has.
func (x *exchange) has(d Document) {
	x.n.documents.mu.Lock()
	defer x.n.documents.mu.Unlock()
	x.theirs[d.Name] = max(x.theirs[d.Name], d.Version)
}

// send sends the documents that the other node may lack.
func (x *exchange) send() error {
	for _, d := range x.n.documents.newer(x.theirs) {
		frame, err := encode(kindDocument, d)
		if len(frame) > maxFrame { // the other node would end every connection
			x.n.o.Logger.Error("a document is too large for other nodes", "name", d.Name, "bytes", len(d.Data))
		} else if err == nil {
			err = x.link.send(frame)
		}
		if err != nil {
			return err
		}
		x.has(d)
	}
	return nil
}

// run sends documents until ctx or the connection ends. The receiving goroutine gets the same error.
func (x *exchange) run(ctx context.Context) {
	for x.send() == nil && x.n.changed.Wait(ctx, func() bool { return len(x.n.documents.newer(x.theirs)) > 0 }) == nil {
	}
}

// receive handles a frame with a document.
func (x *exchange) receive(b []byte) error {
	d, err := decode[Document](kindDocument, b)
	if err == nil {
		err = x.n.documents.check(&d)
	}
	if err != nil {
		return err
	}
	x.has(d)
	x.n.documents.receiving.Lock()
	defer x.n.documents.receiving.Unlock()
	if !x.n.documents.put(d) {
		return nil
	}
	x.n.changed.Changed() // for the other connections
	if d.Name == slavesDocument {
		return x.n.saveSlaves(d)
	}
	x.n.o.Received(d)
	return nil
}
