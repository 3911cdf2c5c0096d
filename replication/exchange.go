package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/store/work"
)

const (
	// partSize is the number of bytes of a document in one frame.
	partSize = 64 << 10
	// documentWindow limits the frames of documents that are sent and not handled yet. They delay the log and its
	// acknowledgements, which use the same connection.
	documentWindow = 8
)

// documentHead announces a document that is sent in parts.
type documentHead struct {
	Name    string `json:"name"`
	Version int64  `json:"version"`
	Size    int    `json:"size"` // of its data
}

func headOf(d *Document) documentHead { return documentHead{d.Name, d.Version, len(d.Data)} }

// exchange exchanges documents with another node: first all, later those that change. One goroutine sends, and one
// receives. The receiving one never writes to the connection, or both ends could wait for each other.
type exchange struct {
	n      *Node
	link   *link
	theirs map[string]int64 // versions that the other node has, as far as known; guarded by documents.mu

	isWithSlave bool // set before documents.enlist

	// Counts of frames of documents: those that this node has sent, those of them that the other node has acknowledged,
	// and the received ones that this node has handled.
	sent, acked, handled atomic.Int64

	// See isCurrent.
	received                sync.Map // has the names of which this node has handled the other node's newest version
	isAssembling, isSettled atomic.Bool

	// The sending goroutine owns these.
	paced    bool  // both ends acknowledge frames, as they do with run
	reported int64 // handled, in the last acknowledgement

	// The receiving goroutine owns these.
	large   *assembly     // nil between two large documents
	backlog chan struct{} // has a value for each frame that is not handled yet
	last    chan struct{} // closed when the last frame is handled
}

// assembly is a document of which a part has arrived.
type assembly struct {
	documentHead
	missing int
	data    []byte
	refusal error // the data are discarded
}

func newExchange(n *Node, l *link) *exchange {
	return &exchange{n: n, link: l, theirs: map[string]int64{}, backlog: make(chan struct{}, documentWindow)}
}

// has records the version of a document that the other node has.
func (x *exchange) has(name string, version int64) {
	defer x.n.documents.changed.Changed()
	x.n.documents.mu.Lock()
	defer x.n.documents.mu.Unlock()
	x.theirs[name] = max(x.theirs[name], version)
}

// isPending reports whether the other node may lack a document, or has not handled it.
func (x *exchange) isPending() bool {
	// In this order: a frame counts as sent before its document counts as theirs.
	return len(x.n.documents.newer(x.theirs)) > 0 || x.acked.Load() < x.sent.Load()
}

// run sends documents until ctx or the connection ends. The receiving goroutine gets the same error.
func (x *exchange) run(ctx context.Context) {
	docs := &x.n.documents
	x.paced = true
	defer docs.setRunning(x, false)
	for x.sendNewer(ctx) == nil && x.await(ctx, func() bool { return len(docs.newer(x.theirs)) > 0 }) == nil {
	}
}

// send sends the documents to a node that is about to lead, on a connection without run.
//
// It first updates the offsets, which a node otherwise sends only at intervals. The other node may have lost its disk.
// It then ignores its own last document as outdated, and gets the commits in it only through the table of this node.
func (x *exchange) send() error {
	updated, done := context.WithTimeout(x.n.ctx, maxDocumentsFirst) // the table can wait for the repair of a record
	x.link.work.Go(func() {
		defer done()
		x.n.log.States.UpdateDocument(work.OffsetQueue)
	})
	<-updated.Done()
	return x.sendNewer(context.Background())
}

// sendNewer sends the documents that the other node may lack.
func (x *exchange) sendNewer(ctx context.Context) error {
	for _, d := range x.n.documents.newer(x.theirs) {
		if len(d.Data) > partSize {
			if err := x.sendParts(ctx, d); err != nil {
				return err
			}
		}
	}
	return x.sendWhole(ctx)
}

// sendWhole sends the documents that the other node may lack, and that are not sent in parts.
func (x *exchange) sendWhole(ctx context.Context) error {
	for _, d := range x.n.documents.newer(x.theirs) {
		if len(d.Data) > partSize {
			continue
		}
		frame, err := encode(kindDocument, d)
		if err == nil {
			err = x.sendFrame(ctx, frame)
		}
		if err != nil {
			return err
		}
		x.has(d.Name, d.Version)
	}
	return nil
}

// sendParts sends a large document. Small ones overtake it, because they may be urgent.
func (x *exchange) sendParts(ctx context.Context, d Document) error {
	head, err := encode(kindDocumentHead, headOf(&d))
	if err != nil {
		return err
	}
	if err := x.sendFrame(ctx, head); err != nil {
		return err
	}
	frame := make([]byte, headSize, headSize+partSize)
	for part := range slices.Chunk(d.Data, partSize) {
		if err := x.sendWhole(ctx); err != nil {
			return err
		}
		if err := x.sendFrame(ctx, seal(append(frame, part...), kindDocumentPart)); err != nil {
			return err
		}
	}
	x.has(d.Name, d.Version)
	return nil
}

// sendFrame sends a frame of a document once the window has room for it.
func (x *exchange) sendFrame(ctx context.Context, frame []byte) error {
	if x.paced {
		if err := x.await(ctx, func() bool { return x.sent.Load()-x.acked.Load() < documentWindow }); err != nil {
			return err
		}
		x.sent.Add(1)
	}
	return x.link.send(frame)
}

// await waits for a condition, and acknowledges the handled frames in the meantime.
func (x *exchange) await(ctx context.Context, condition func() bool) error {
	owes := func() bool { return x.paced && x.handled.Load() > x.reported }
	for {
		if owes() {
			x.reported = x.handled.Load()
			frame := binary.BigEndian.AppendUint64(make([]byte, headSize, headSize+8), uint64(x.reported))
			if err := x.link.send(seal(frame, kindDocumentAck)); err != nil {
				return err
			}
		}
		if condition() {
			return nil
		}
		if err := x.n.documents.changed.Wait(ctx, func() bool { return owes() || condition() }); err != nil {
			return err
		}
	}
}

// receive processes a frame of the exchange.
func (x *exchange) receive(k kind, b []byte) error {
	switch k {
	case kindDocumentAck:
		return x.receiveAck(b)
	case kindDocumentHead:
		return x.receiveHead(b)
	case kindDocumentPart:
		return x.receivePart(b)
	}
	d, err := decode[Document](k, b)
	if err == nil {
		x.complete(&d, x.n.documents.check(&d))
	}
	return err
}

func (x *exchange) receiveAck(b []byte) error {
	if len(b) != 8 {
		return fmt.Errorf("%w: an acknowledgement of documents has %d bytes", errWire, len(b))
	}
	count := int64(binary.BigEndian.Uint64(b))
	if sent := x.sent.Load(); count < x.acked.Load() || count > sent {
		return fmt.Errorf("%w: %d frames of documents are acknowledged, %d were sent", errWire, count, sent)
	}
	x.acked.Store(count)
	x.n.documents.changed.Changed()
	return nil
}

func (x *exchange) receiveHead(b []byte) error {
	h, err := decode[documentHead](kindDocumentHead, b)
	switch {
	case err != nil:
		return err
	case x.large != nil:
		return fmt.Errorf("%w: document %.50q begins within %.50q", errWire, h.Name, x.large.Name)
	case h.Size <= 0:
		return fmt.Errorf("%w: document %.50q has %d bytes", errWire, h.Name, h.Size)
	}
	x.large = &assembly{documentHead: h, missing: h.Size, refusal: x.n.documents.checkHead(h)}
	x.isAssembling.Store(true)
	x.handle(nil)
	return nil
}

func (x *exchange) receivePart(b []byte) error {
	a := x.large
	if a == nil || len(b) > a.missing {
		return fmt.Errorf("%w: a part of %d bytes belongs to no document", errWire, len(b))
	}
	if a.refusal == nil {
		// The buffer grows with the received bytes: the head alone must not reserve memory.
		if need := len(a.data) + len(b); need > cap(a.data) {
			a.data = append(make([]byte, 0, min(a.Size, 4*need)), a.data...)
		}
		a.data = append(a.data, b...)
	}
	if a.missing -= len(b); a.missing > 0 {
		x.handle(nil)
		return nil
	}
	x.large = nil
	x.complete(&Document{Name: a.Name, Version: a.Version, Data: a.data}, a.refusal)
	x.isAssembling.Store(false)
	return nil
}

// complete handles the last frame of a document. Documents that several nodes have accepted at the same time can exceed
// the limits together. That must not stop the log.
func (x *exchange) complete(d *Document, refusal error) {
	x.has(d.Name, d.Version)
	if refusal != nil {
		x.n.o.Logger.Error("a document of another node is ignored", "error", refusal)
		d = nil
	}
	x.handle(d)
}

// handle counts a frame as handled after those before it, and after the delivery of its document, if it has one.
// Options.Received can take long, so it is not called by the goroutine that receives the log and its acknowledgements.
// handle blocks only if the other node has no window.
func (x *exchange) handle(d *Document) {
	x.backlog <- struct{}{}
	before, done := x.last, make(chan struct{})
	x.last = done
	x.link.work.Go(func() {
		defer close(done)
		if before != nil {
			<-before
		}
		if d != nil {
			x.deliver(*d)
		}
		<-x.backlog
		x.handled.Add(1)
		x.n.documents.changed.Changed()
	})
}

// deliver stores a document of the other node, and passes it on if it is new.
func (x *exchange) deliver(d Document) {
	n := x.n
	n.documents.receiving.Lock()
	defer n.documents.receiving.Unlock()
	known, _ := n.Document(d.Name)
	isNew := n.documents.put(d)
	switch {
	case !isNew:
	case d.Name != slavesDocument:
		n.o.Received(d)
	default:
		if err := n.saveSlaves(d); err != nil {
			n.o.Logger.Error("the addresses of the slaves are not saved", "error", err)
		}
	}
	if isNew || known.Version == d.Version { // an earlier version was not passed on, and may have had news
		x.received.Store(d.Name, true)
	}
}
