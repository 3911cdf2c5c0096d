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
	stamps := settledStamps(theirs)
	t.stampsMu.Lock()
	defer t.stampsMu.Unlock()
	t.stamps[node] = stamps
	return nil
}

// settledStamps returns the stamps of the positions that went back at some time, and have no pending reset.
func settledStamps(table *progress.Offsets) map[Position]int64 {
	consumers := progress.NewConsumers(table)
	stamps := map[Position]int64{}
	for key, queues := range table.Table {
		topic, group := key.Names()
		for queue := range queues {
			stamp := consumers.Stamp(topic, group, queue)
			if stamp != 0 && !consumers.IsReset(topic, group, queue) {
				stamps[Position{topic, group, queue}] = stamp
			}
		}
	}
	return stamps
}

// Agrees reports whether another node knows that the last reset of a position was applied. Until then that node would
// move the consumer a second time, so the consumer must not be sent there.
func (t *Table) Agrees(node string, p Position) bool {
	stamp := t.consumers.Stamp(p.Topic, p.Group, p.Queue)
	if stamp == 0 {
		return true
	}
	t.stampsMu.Lock()
	defer t.stampsMu.Unlock()
	return t.stamps[node][p] >= stamp
}
