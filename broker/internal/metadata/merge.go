package metadata

import "github.com/warmlog/warmlog/internal/files/tables"

// Merged is the result of Merge.
type Merged struct {
	Changed bool // the topics or groups of this broker have changed: the caller saves and registers them
	Newer   bool // the other broker lacks changes: they are marked as unsent, and the caller sends them
}

// Merge takes over what is newer in a table of another broker: see [tables.Configs]. It ignores unknown tables.
// fromRocketMQ is set for the tables of a RocketMQ master, which have no stamps.
func (t *Tables) Merge(table string, data []byte, fromRocketMQ bool) (m Merged, err error) {
	switch table {
	case TopicsTable:
		m, err = t.mergeTopics(data, fromRocketMQ)
	case GroupsTable:
		m, err = t.mergeGroups(data, fromRocketMQ)
	case DelaysTable:
		err = t.replaceDelays(data)
	}
	if m.Newer {
		t.MarkUnsent()
	}
	return m, err
}

func (t *Tables) mergeTopics(data []byte, fromRocketMQ bool) (m Merged, _ error) {
	topics, err := tables.ParseTopics(TopicsTable, data)
	if err != nil {
		return Merged{}, err
	}
	t.EditTopics(func(own *tables.Configs[tables.Topic]) bool {
		m = mergeConfigs(own, topics.Configs, fromRocketMQ)
		return m.Changed
	})
	return m, nil
}

func (t *Tables) mergeGroups(data []byte, fromRocketMQ bool) (m Merged, _ error) {
	groups, err := tables.ParseGroups(GroupsTable, data)
	if err != nil {
		return Merged{}, err
	}
	t.EditGroups(func(own *tables.Configs[tables.Group]) bool {
		m = mergeConfigs(own, groups.Configs, fromRocketMQ)
		return m.Changed
	})
	return m, nil
}

func mergeConfigs[V any](own *tables.Configs[V], other tables.Configs[V], fromRocketMQ bool) Merged {
	if fromRocketMQ {
		return Merged{Changed: own.Follow(other)}
	}
	changed, newer := own.Merge(other)
	return Merged{changed, newer}
}

func (t *Tables) replaceDelays(data []byte) error {
	delays, err := tables.ParseDelayOffsets(DelaysTable, data)
	if err != nil || t.o.OwnsDelays() {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.delays = *delays
	return nil
}

// MarkUnsent notes that the other brokers need the topics and groups.
func (t *Tables) MarkUnsent() { t.unsent.Store(true) }

// IsUnsent reports whether that mark is set.
func (t *Tables) IsUnsent() bool { return t.unsent.Load() }

// TakeUnsent clears that mark, and reports whether it was set. The caller takes its Snapshot afterwards, so that no
// change is missed.
func (t *Tables) TakeUnsent() bool { return t.unsent.Swap(false) }
