package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

var errDocument = errors.New("the document cannot be shared")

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

	exchanges map[*exchange]bool // those that run; guarded by mu
	changed   wake.Point         // for changes of all, and of the exchanges
	refused   causes             // of SetDocument
}

// Limits of documents.
const (
	maxDocumentName = 64 << 10  // bytes
	maxDocuments    = 256 << 20 // bytes of all documents
	maxVersion      = 1 << 62   // far beyond the current time in ns, and leaves room for later versions
)

func (d *Document) bytes() int { return len(d.Name) + len(d.Data) + 100 }

// check returns an error if a document of another node exceeds the limits.
func (d *documents) check(one *Document) error { return d.checkHead(headOf(one)) }

// checkHead is check for a document whose data have not arrived.
func (d *documents) checkHead(h documentHead) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkLocked(h); err != nil {
		return fmt.Errorf("%w: %w", errWire, err)
	}
	return nil
}

func (d *documents) checkLocked(h documentHead) error {
	old, there := d.all[h.Name]
	others := d.bytes
	if there {
		others -= old.bytes()
	}
	empty := Document{Name: h.Name}
	switch {
	case len(h.Name) > maxDocumentName:
		return fmt.Errorf("the name %.50q has more than %d bytes", h.Name, maxDocumentName)
	case h.Version < 0 || h.Version > maxVersion:
		return fmt.Errorf("%.50q has version %d, must be 0 to %d", h.Name, h.Version, maxVersion)
	case h.Size > maxDocuments-others-empty.bytes() && (!there || h.Size > len(old.Data)):
		return fmt.Errorf("%.50q has %d bytes and the other documents %d, the limit for all is %d",
			h.Name, h.Size, others, maxDocuments)
	}
	return nil
}

// set is put for a document of this node, which must be within the limits of the other nodes.
func (d *documents) set(one Document) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old, there := d.all[one.Name]; there && old.Version >= one.Version {
		return false, nil
	}
	if err := d.checkLocked(headOf(&one)); err != nil {
		return false, fmt.Errorf("%w: %w", errDocument, err)
	}
	return d.putLocked(one), nil
}

// put stores a document if it is newer than the known version, and reports whether it is.
func (d *documents) put(one Document) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.putLocked(one)
}

func (d *documents) putLocked(one Document) bool {
	old, there := d.all[one.Name]
	if there && old.Version >= one.Version {
		return false
	}
	if there {
		d.bytes -= old.bytes()
	}
	d.bytes += one.bytes()
	d.all[one.Name] = one
	d.changed.Changed()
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

// SetDocument sends a document to the other nodes, including those that connect later. It does nothing if this node
// has the same or a higher version. With version 0, the document gets the next version, unless its data are unchanged.
// The caller must not change the data afterwards.
//
// All documents together can have 256 MiB. SetDocument refuses more, as it does a version that is negative or above
// 1<<62. It logs that, and the last version of the document stays. It reports whether the document is sent.
func (n *Node) SetDocument(d Document) bool {
	newer, err := n.setDocument(d)
	if err != nil && n.documents.refused.isNew(err) {
		n.o.Logger.Error("a document is not sent to the other nodes", "error", err)
	}
	return newer
}

func (n *Node) setDocument(d Document) (newer bool, err error) {
	if d.Version == 0 {
		known, ok := n.Document(d.Name)
		if ok && bytes.Equal(known.Data, d.Data) {
			return false, nil
		}
		d.Version = max(time.Now().UnixNano(), known.Version+1) // the clock of another node may be ahead
	}
	return n.documents.set(d)
}

// FlushDocuments waits until the connected nodes have the documents of this one, and their Options.Received has
// returned. That includes a connection which is still being set up, once the master has accepted it. A node that
// disconnects ends the wait for it. The error is that of ctx. Call it before [Node.HandOver] and [Node.Close], so that
// the next master has the last versions.
func (n *Node) FlushDocuments(ctx context.Context) error {
	d := &n.documents
	return d.changed.Wait(ctx, func() bool {
		d.mu.Lock()
		running := slices.Collect(maps.Keys(d.exchanges))
		d.mu.Unlock()
		return !slices.ContainsFunc(running, func(x *exchange) bool {
			return (!x.isWithSlave || n.master.serves.Load()) && x.isPending() // a starting master lets its slaves wait
		})
	})
}

// enlist makes FlushDocuments wait for an exchange until ctx ends. It must precede each sign that the nodes are
// connected, such as the first acknowledgement: the exchange itself begins later.
func (d *documents) enlist(ctx context.Context, x *exchange) {
	d.setRunning(x, true)
	context.AfterFunc(ctx, func() { d.setRunning(x, false) })
}

// setRunning adds or removes an exchange that FlushDocuments waits for.
func (d *documents) setRunning(x *exchange, runs bool) {
	defer d.changed.Changed()
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !runs:
		delete(d.exchanges, x)
	case d.exchanges == nil:
		d.exchanges = map[*exchange]bool{x: true}
	default:
		d.exchanges[x] = true
	}
}

// Document returns the newest version of a document that this node has.
func (n *Node) Document(name string) (d Document, ok bool) {
	n.documents.mu.Lock()
	defer n.documents.mu.Unlock()
	d, ok = n.documents.all[name]
	return d, ok
}
