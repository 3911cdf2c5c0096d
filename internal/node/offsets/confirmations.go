package offsets

import (
	"context"
	"encoding/json"
	"maps"
	"sync"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// A node that needs its commits on the disks of other nodes adds a request to the table that it sends. Each receiver
// merges the table, flushes its own, and repeats the request in its next table as a confirmation. The tables of a group
// without requests have neither.

// request asks the other nodes to flush a table.
type request struct {
	// Run is chosen at random by Load, so that a confirmation from before a restart does not count.
	Run    string `json:"run"`
	Number int64  `json:"number"` // from 1; a request includes the earlier ones of its run
}

// flushNotes is the member of a document with its request and confirmations.
type flushNotes struct {
	Request request            `json:"request,omitzero"`
	Granted map[string]request `json:"granted,omitempty"` // by the name of the node that has asked
}

// confirmations has the requests of all nodes. Its maps are by the name of the other node.
type confirmations struct {
	changed wake.Point // for confirmed

	mu        sync.Mutex
	own       request            // the last one; guarded by mu
	confirmed map[string]int64   // the numbers of own requests; guarded by mu
	theirs    map[string]request // whose tables are merged; guarded by mu
	granted   map[string]request // whose tables are flushed; never changed in place; guarded by mu
}

// RequestFlush asks the other nodes to flush the earlier commits of this one. It returns the number of the request.
func (t *Table) RequestFlush() (number int64) {
	defer t.Share()
	c := &t.confirmations
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own.Number++
	return c.own.Number
}

// AwaitFlushed waits until enough returns true for the names of the nodes that have confirmed a request. The error is
// that of ctx.
func (t *Table) AwaitFlushed(ctx context.Context, number int64, enough func(nodes []string) bool) error {
	c := &t.confirmations
	return c.changed.Wait(ctx, func() bool { return enough(c.confirmers(number)) })
}

func (c *confirmations) confirmers(number int64) (nodes []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for node, confirmed := range c.confirmed {
		if confirmed >= number {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// encode returns the flushNotes of this node, or nil if there are none.
func (c *confirmations) encode() json.RawMessage {
	c.mu.Lock()
	defer c.mu.Unlock()
	notes := flushNotes{Granted: c.granted}
	if c.own.Number > 0 {
		notes.Request = c.own
	} else if len(c.granted) == 0 {
		return nil
	}
	text, _ := json.Marshal(notes) // cannot fail
	return text
}

// receive stores the notes of a table that is merged, and reports whether its sender waits for a flush.
func (c *confirmations) receive(node string, notes flushNotes) (due bool) {
	defer c.changed.Changed()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, granted := range notes.Granted {
		if granted.Run == c.own.Run {
			c.confirmed[node] = granted.Number
		}
	}
	if notes.Request.Number == 0 {
		return false
	}
	c.theirs[node] = notes.Request
	return c.granted[node] != notes.Request
}

// received returns the requests that a flush fulfils if it begins now.
func (c *confirmations) received() map[string]request {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.theirs)
}

// grant stores the requests that a flush has fulfilled, and reports whether one of them is new.
func (c *confirmations) grant(requests map[string]request) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	isNew := !maps.Equal(c.granted, requests)
	c.granted = requests
	return isNew
}
