package catalog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// A node that copies a log without its oldest records needs a snapshot, as a follower of Raft does. The master keeps
// one in a document: a line with the mark, and the file. It replaces that when it begins to lead, and before the
// document would lack an expired record. A change of a topic therefore sends nothing but its record.
//
// A slave adopts the snapshot once its log has the last record in it, and applies the later records again. So it does
// not matter how old a document is. A master replaces that of any other node, which may be from an abandoned epoch.
//
// A node that lacks records adopts a snapshot at once, also as the master. If the document does not have them, the node
// replaces it by a request, which each node with a complete table answers.

// Document is the name of the document. Nodes pass no document with this prefix to their user.
const Document = "about/topics"

// header is the first line of the document.
type header struct {
	mark
	IsRequest bool `json:"isRequest,omitempty"` // nothing follows
}

// exchange is the part of a catalogue that deals with other nodes.
type exchange struct {
	published atomic.Int64 // mark.Next of the last snapshot that this node has sent
	isAdopted atomic.Bool  // the file lacks an adopted snapshot, or its checksum

	exchanging wake.Mutex // guards the following fields
	handled    int64      // the version of the last document that needs no further step
	goal       int64      // see outdated
	hasGoal    bool
}

// publish replaces the document of a master.
func (c *Catalog) publish() {
	if c.hasOthers && c.replication.IsMaster() {
		c.exchanging.Lock()
		defer c.exchanging.Unlock()
		c.publishLocked()
	}
}

func (c *Catalog) publishLocked() {
	if !c.hasOthers || c.lacks.Load() || c.unusable != nil {
		return
	}
	text, at := c.encode()
	if c.sendLocked(header{mark: at}, text) {
		c.published.Store(at.Next)
	}
}

// sendLocked replaces the document, and reports whether replication has accepted it. That logs a refusal.
func (c *Catalog) sendLocked(h header, text []byte) bool {
	line, _ := json.Marshal(h) // cannot fail
	data := bytes.Join([][]byte{line, text}, []byte("\n"))
	c.replication.SetDocument(replication.Document{Name: Document, Data: data})
	d, _ := c.replication.Document(Document)
	if !bytes.Equal(d.Data, data) {
		return false
	}
	c.handled = d.Version
	return true
}

// Receive is called when another node has sent the document.
func (c *Catalog) Receive() error {
	if c.unusable != nil || !c.isAttached.Load() {
		return nil
	}
	c.hasTable.Store(true) // so that the checks of retention come back to it
	err := c.follow()
	if c.ctx.Err() != nil {
		return nil
	}
	return err
}

// compare takes the step that the present document calls for.
func (c *Catalog) compare(ctx context.Context) error {
	if !c.hasOthers {
		return nil
	}
	c.exchanging.Lock()
	defer c.exchanging.Unlock()
	d, exists := c.replication.Document(Document)
	lacks := c.lacks.Load()
	if !lacks && (!exists || d.Version == c.handled) {
		return nil
	}
	var h header
	line, text, _ := bytes.Cut(d.Data, []byte("\n"))
	isValid := json.Unmarshal(line, &h) == nil
	first, _ := c.bounds(ctx)
	isUsable := isValid && !h.IsRequest && h.Next >= first
	isNew := d.Version != c.handled
	fitsLog := isUsable && (h.Next == first || c.reader.Has(ctx, h.Last))
	switch {
	case !lacks && (h.IsRequest || c.replication.IsMaster()): // that of a former master can have abandoned changes
		c.publishLocked()
	case isNew && (fitsLog || lacks && isUsable), lacks && fitsLog && h.Next > c.next():
		return c.adoptLocked(ctx, d.Version, h.mark, text)
	case lacks && !h.IsRequest && (!isUsable || h.Next <= c.next()):
		c.sendLocked(header{IsRequest: true}, nil)
	}
	return nil
}

func (c *Catalog) next() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.at.Next
}

// adoptLocked replaces the table by the one in a document.
func (c *Catalog) adoptLocked(ctx context.Context, version int64, at mark, text []byte) error {
	file, err := tables.ParseTopics(Document, text)
	if c.handled = version; err != nil {
		return err
	}
	s := c.topics.snapshotOf(file, at) // readers wait only for the exchange of the tables
	c.mu.Lock()
	c.adopted = s
	c.mu.Unlock()
	c.reader.Rewind()
	err = c.reader.CatchUp(ctx)
	c.isAdopted.Store(true)
	if c.isNeededByExpired() {
		_ = c.save(ctx) // a later check tries again, and reports a failure
	}
	return err
}

// outdated returns why the master may have changes that this node has not copied yet. That is so until a slave has
// reached the end that its master had when it found it connected. A full slave cannot get there before it has deleted
// messages, and its master still has these.
func (c *Catalog) outdated() error {
	c.exchanging.Lock()
	defer c.exchanging.Unlock()
	if c.replication.IsMaster() {
		if c.hasGoal = false; c.hidesChanges() {
			return errors.New("the limits of topics may have changed: no slave has confirmed the end of the log")
		}
		return c.parts.Replication.Outdated(Document)
	}
	master := c.replication.Others(nil)
	if len(master) == 0 || !master[0].Connected || master[0].Written < 0 {
		c.hasGoal = false
		return errors.New("the limits of topics may have changed: this node is not connected to a master")
	}
	if !c.hasGoal {
		c.goal, c.hasGoal = master[0].Written, true
	}
	isFull := errors.Is(parts.Of(c.store).Writable(), warmlog.ErrNoSpace)
	if behind := min(c.goal, master[0].Written) - c.parts.Log.Max(); behind > 0 && !isFull {
		return fmt.Errorf("the limits of topics may have changed: this node has not copied the log up to %d", c.goal)
	}
	return nil
}
