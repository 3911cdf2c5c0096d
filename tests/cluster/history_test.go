package cluster_test

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// history records what the clients and the operator of a cluster did and observed.
type history struct {
	began time.Time

	mu     sync.Mutex
	events []event // guarded by mu
}

type kind byte

const (
	send     kind = iota // a producer sent a message
	read                 // a consumer received a message
	commit               // a consumer sent its progress; offset is that of the next message
	progress             // a node returned the progress of the consumer
	role                 // a node returned its role and epoch
	fault                // the test changed something
)

type outcome byte

const (
	acknowledged outcome = iota
	refused              // the node answered that it has not stored the message
	unknown              // there was no answer, or the node does not know
)

// event is one line of the history. Fields that its kind does not use are zero.
type event struct {
	kind     kind
	from, to time.Duration // since the start of the history: call and return
	node     string        // that answered
	place                  // of the message
	number   int           // of the message; each is sent once
	physical int64         // offset of an acknowledged message in the log
	outcome  outcome       // of a send
	epoch    int64         // of a role
	leads    bool          // of a role
	text     string        // of a fault, or the reason of an outcome
}

// place is a position in a queue.
type place struct {
	queue  int
	offset int64
}

func (p place) String() string { return fmt.Sprintf("queue %d offset %d", p.queue, p.offset) }

func newHistory() *history { return &history{began: time.Now()} }

// now returns the time since the start of the history.
func (h *history) now() time.Duration { return time.Since(h.began) }

// add records an event that ends now.
func (h *history) add(e event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	e.to = h.now()
	h.events = append(h.events, e)
}

// fault records what the test changed.
func (h *history) fault(format string, args ...any) {
	h.add(event{kind: fault, from: h.now(), text: fmt.Sprintf(format, args...)})
}

// all returns the events so far.
func (h *history) all() []event {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.events[:len(h.events):len(h.events)]
}

func (e *event) String() string {
	var text string
	switch e.kind {
	case send:
		text = fmt.Sprintf("sent message %d to queue %d at %s: ", e.number, e.queue, e.node)
		if e.outcome == acknowledged {
			text += fmt.Sprintf("acknowledged at offset %d, physical offset %d", e.offset, e.physical)
		} else {
			text += [...]string{refused: "refused: ", unknown: "unknown: "}[e.outcome] + e.text
		}
	case read:
		text = fmt.Sprintf("received message %d from %s: %v", e.number, e.node, e.place)
	case commit:
		text = fmt.Sprintf("committed %v at %s %s", e.place, e.node, e.text)
	case progress:
		text = fmt.Sprintf("progress at %s is %v", e.node, e.place)
	case role:
		text = fmt.Sprintf("%s follows in epoch %d", e.node, e.epoch)
		if e.leads {
			text = fmt.Sprintf("%s leads in epoch %d", e.node, e.epoch)
		}
	case fault:
		text = "** " + e.text
	}
	return fmt.Sprintf("%8.3f %8.3f  %s", e.from.Seconds(), e.to.Seconds(), strings.TrimSpace(text))
}

// summary returns how much happened, and the longest times without a new message and without a received one.
func summary(events []event) string {
	count, last, pause := map[string]int{}, map[kind]time.Duration{}, map[kind]time.Duration{}
	for _, e := range events {
		switch {
		case e.kind == send:
			count[[...]string{acknowledged: "acknowledged", refused: "refused", unknown: "unknown"}[e.outcome]]++
		case e.kind == read:
			count["received"]++
		}
		if e.outcome == acknowledged && (e.kind == send || e.kind == read) {
			if before, ok := last[e.kind]; ok { // the start of the cluster is no pause
				pause[e.kind] = max(pause[e.kind], e.to-before)
			}
			last[e.kind] = e.to
		}
	}
	return fmt.Sprintf("messages: %v; longest pause: %v without an acknowledgement, %v without a received message",
		count, pause[send].Round(time.Millisecond), pause[read].Round(time.Millisecond))
}
