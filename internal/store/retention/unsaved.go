package retention

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"

	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/progress"
)

// A node saves its offsets and topics before their records are deleted. After a kill, its files can lack the last
// records. A program that opens the directory without the node cannot save those states, so the store keeps the
// segments with such records. Each file tells how far it has the log.
//
// A slave that copies a log keeps none. It may never have the files, and its master has the states.

// NoteMaster is called when the store, as a slave, has reached a master. It does not block.
func (m *Manager) NoteMaster() { m.hasMetMaster.Store(true) }

// findUnsaved returns why a state of a node needs the records below a physical offset, or nil.
func (m *Manager) findUnsaved(ctx context.Context, below int64) error {
	if m.hasMetMaster.Load() && !m.options.Host.IsMaster() {
		return nil
	}
	paths := m.options.Paths
	return errors.Join(
		m.checkSaved(ctx, work.OffsetQueue, below, paths.Offsets(), offsetsSavedBelow),
		m.checkSaved(ctx, work.SettingsQueue, below, paths.Topics(), topicsSavedBelow),
	)
}

// checkSaved returns an error if a queue has a record below a physical offset that no reader will save, and that its
// file may lack. savedBelow returns the physical offset below which a file has all records.
func (m *Manager) checkSaved(
	ctx context.Context, queue int32, below int64, path string, savedBelow func(path string) (int64, error),
) error {
	states := m.options.States
	if states.IsFollowed(queue) {
		return nil
	}
	first, firstErr := states.OffsetAt(ctx, queue, 0)
	end, endErr := states.OffsetAt(ctx, queue, below)
	if err := errors.Join(firstErr, endErr); err != nil || first == end {
		return err
	}
	saved, err := savedBelow(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("it has records of a node whose file cannot be read: %w", err)
	}
	if next, err := states.OffsetAt(ctx, queue, saved); err != nil || next >= end {
		return err
	}
	return fmt.Errorf("it has records that %s lacks: open and close the store with its node or broker", path)
}

// offsetsSavedBelow reads the mark that package offsets writes.
func offsetsSavedBelow(path string) (int64, error) {
	file, _, err := progress.LoadOffsets(path)
	if err != nil {
		return 0, err
	}
	switch source, isOwn := positions.Of(progress.NewConsumers(nil)).SourceOf(file); {
	case !isOwn: // RocketMQ has moved the groups since, so a node ignores the records
		return math.MaxInt64, nil
	case source == nil:
		return 0, nil
	default:
		return source.Applied, nil
	}
}

// topicsSavedBelow reads the mark that package catalog writes. The file of a broker has none. It counts as complete,
// because a broker saves its settings before it confirms a change.
func topicsSavedBelow(path string) (int64, error) {
	file, _, err := progress.LoadTopics(path)
	if err != nil {
		return 0, err
	}
	var members struct {
		Mark *struct {
			End int64 `json:"end"`
		} `json:"warmlogRecords"`
	}
	if json.Unmarshal(file.Rest, &members) != nil || members.Mark == nil {
		return math.MaxInt64, nil
	}
	return members.Mark.End, nil
}
