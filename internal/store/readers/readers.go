// Package readers lists the groups that read each queue. Retention uses the list to report unread messages and to find
// the consumed ones, and the dry run of a trim to predict its losses.
//
// Groups come from three sources, and one rule holds in each: a group with an offset in one queue reads all queues of
// the topic, and has read nothing of those in which it has none. Where the users of the list differ, a field of
// [Reader] gives the reason.
package readers

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/warmlog/warmlog/internal/store/work"
)

// Never is the offset of a group in a queue that it does not read.
const Never = math.MaxInt64

// Func is the type of Retention.Readers. Both the function and its result may be nil.
type Func = func(topic string, queueID int32) iter.Seq2[string, int64]

// Source is an owner of offsets, or a set of them.
type Source uint8

const (
	Named   Source = 1 << iota // the function Retention.Readers
	Node                       // the offsets of a node
	Journal                    // the work queues
)

// Reader is a group in a queue, as one source knows it.
type Reader struct {
	work.Position
	// IsImplied is set if the group has offsets only in other queues of the topic. Retention keeps and reports its
	// messages all the same, whereas a lag is defined by an offset.
	IsImplied bool
	// IsDuplicate is set if another reader stands for this group, so that a report of losses must not count it again. A
	// trim of consumed messages still waits for it: that trim is not reported, and equal names can be an accident.
	IsDuplicate bool

	source Source
	order  int32 // of its addition to the topic
}

// List has the readers of some topics, by name. It lacks the topics without readers.
type List map[string]*Topic

// Topic has the readers of one topic, and nil has none. Its methods must not be called concurrently.
type Topic struct {
	// listed lacks the implied readers, whose number is that of groups times that of queues.
	listed   []Reader
	isSorted bool
	sources  map[string]Source // by group
}

// Add adds the offset of a group.
func (l List) Add(from Source, p work.Position) {
	t := l[p.Topic]
	if t == nil {
		t = &Topic{sources: map[string]Source{}}
		l[p.Topic] = t
	}
	if len(t.listed) == cap(t.listed) { // append would copy a long list five times
		t.listed = slices.Grow(t.listed, len(t.listed))
	}
	t.listed, t.isSorted = append(t.listed, Reader{Position: p, source: from, order: int32(len(t.listed))}), false
	t.sources[p.Group] |= from
}

// Ask adds the groups that a function returns for a queue.
func (l List) Ask(from Source, groupsOf Func, topic string, id int32) {
	if groupsOf == nil {
		return
	}
	if groups := groupsOf(topic, id); groups != nil {
		for group, offset := range groups {
			l.Add(from, work.Position{Group: group, Topic: topic, QueueID: id, Offset: offset})
		}
	}
}

// Listed returns the readers that are not implied, sorted by queue and without IsDuplicate. The store may lack their
// queues. The caller must not change them.
func (t *Topic) Listed() []Reader {
	if t == nil {
		return nil
	}
	if !t.isSorted {
		slices.SortFunc(t.listed, func(a, b Reader) int {
			return cmp.Or(cmp.Compare(a.QueueID, b.QueueID), cmp.Compare(a.order, b.order))
		})
		t.isSorted = true
	}
	return t.listed
}

// Of yields the readers of a queue: first those with an offset, and then the implied ones.
func (t *Topic) Of(id int32) iter.Seq[Reader] {
	return func(yield func(Reader) bool) {
		if t != nil {
			t.each(id, yield)
		}
	}
}

// listedIn returns the part of Listed in one queue.
func (t *Topic) listedIn(id int32) []Reader {
	all := t.Listed()
	all = all[sort.Search(len(all), func(i int) bool { return all[i].QueueID >= id }):]
	if end := slices.IndexFunc(all, func(r Reader) bool { return r.QueueID != id }); end >= 0 {
		return all[:end]
	}
	return all
}

// member is a group of one source.
type member struct {
	group  string
	source Source
}

func (t *Topic) each(id int32, yield func(Reader) bool) {
	// A source may repeat a group. The journal, for example, gives a default before the real offset.
	listed, last := t.listedIn(id), map[member]*Reader{}
	for i, r := range listed {
		last[member{r.Group, r.source}] = &listed[i]
	}
	for i, r := range listed {
		m := member{r.Group, r.source}
		r.IsDuplicate = last[m] != &listed[i] || t.isReplaced(m, last)
		if !yield(r) {
			return
		}
	}
	for group, sources := range t.sources {
		for _, m := range [...]member{{group, Named}, {group, Node}, {group, Journal}} {
			if sources&m.source == 0 || last[m] != nil {
				continue
			}
			unread := work.Position{Group: group, Topic: t.listed[0].Topic, QueueID: id}
			if !yield(Reader{Position: unread, IsImplied: true, IsDuplicate: t.isReplaced(m, last)}) {
				return
			}
		}
	}
}

// isReplaced reports whether another source stands for a group, in a queue that has the listed readers.
func (t *Topic) isReplaced(m member, listed map[member]*Reader) bool {
	sources := t.sources[m.group] & (Named | Node)
	if m.source == Journal { // a user or a broker that names a work queue speaks for it; a node only shares its name
		return sources == Named
	}
	if sources != Named|Node {
		return false
	}
	// At a node, Retention.Readers also returns the groups of the node. The lower offset counts.
	named, node := listed[member{m.group, Named}], listed[member{m.group, Node}]
	if isNodeLower := node != nil && (named == nil || node.Offset < named.Offset); isNodeLower {
		return m.source == Named
	}
	return m.source == Node
}
