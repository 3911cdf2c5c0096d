package offsets

import "github.com/warmlog/warmlog/progress"

// DocumentPrefix begins the name of the document in which a node sends its table. The name of the node follows.
const DocumentPrefix = "offsets/"

// Encode returns the table for the other nodes.
func (t *Table) Encode() []byte { return t.Current().Offsets().Encode() }

// Merge merges the table that another node has sent.
func (t *Table) Merge(node string, text []byte) error {
	theirs, err := progress.ParseOffsets(DocumentPrefix+node, text)
	if err != nil {
		return err
	}
	for _, group := range t.Current().Merge(theirs) {
		t.options.Moved(group)
	}
	marks := marksOf(theirs)
	t.marksMu.Lock()
	defer t.marksMu.Unlock()
	t.marks[node] = marks
	return nil
}

// mark is the part of a position that decides whether a node moves a running consumer.
type mark struct {
	stamp    int64
	epoch    int64
	hasEpoch bool
	reset    bool // a reset is not applied yet
}

func markOf(c *progress.Consumers, p Position) (m mark) {
	m.stamp = c.Stamp(p.Topic, p.Group, p.Queue)
	m.epoch, m.hasEpoch = c.Epoch(p.Topic, p.Group, p.Queue)
	return m
}

func marksOf(table *progress.Offsets) map[Position]mark {
	consumers := progress.NewConsumers(table)
	marks := map[Position]mark{}
	for key, queues := range table.Table {
		topic, group := key.Names()
		for queue := range queues {
			p := Position{topic, group, queue}
			m := markOf(consumers, p)
			m.reset = consumers.IsReset(topic, group, queue)
			marks[p] = m
		}
	}
	return marks
}

// Agrees reports whether another node knows that a consumer has followed the last reset, and has entered the epoch that
// it has here. Until then that node would move the consumer back, so the consumer must not be sent there.
func (t *Table) Agrees(node string, p Position) bool {
	own := markOf(t.consumers, p)
	t.marksMu.Lock()
	theirs, reported := t.marks[node][p]
	t.marksMu.Unlock()
	if !reported { // the node may have received the position since its last table, in the first epoch or later
		theirs = mark{epoch: 1, hasEpoch: true}
	}
	lacksEpoch := own.hasEpoch && theirs.hasEpoch && theirs.epoch < own.epoch
	return !theirs.reset && theirs.stamp >= own.stamp && !lacksEpoch
}

// Share makes the node send the table soon, after a change through [Table.Current] that must not wait.
func (t *Table) Share() { t.options.Urgent() }
