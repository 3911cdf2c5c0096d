package metadata

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
)

// maxRewritten is the size of topics and groups up to which Commit rewrites their files. Other programs read only
// those.
const maxRewritten = 64 << 10 // bytes

// Commit makes all changes of topics and groups durable, at a cost that does not grow with the tables: it appends the
// changes of large tables to a file of their own. Concurrent callers share one write.
func (t *Tables) Commit() error {
	if topics, groups, _ := t.Sizes(); topics+groups > maxRewritten && t.areAgesSaved() && t.changes.append(t) {
		return nil
	}
	return t.SaveConfigs()
}

// changeLog is the file config/warmlogChanges. It has the changes since the tables were saved, as one batch per line.
// A save removes the file, so it exists only for seconds, or after a crash.
type changeLog struct {
	path string

	mu      sync.Mutex                    // guards the following fields, and is held while the file is written
	durable map[string]tables.DataVersion // by table; nil: unknown, so the tables must be saved first
	batches []batch                       // of the file
	exists  bool                          // the file may exist
}

// batch has the changes of a table between two versions.
type batch struct {
	Table string             `json:"table"`
	From  tables.DataVersion `json:"from"`
	To    tables.DataVersion `json:"to"`
	Text  string             `json:"text"` // the changed entries, like the file of the table
}

// continues reports whether a batch has the next changes of a saved table. It does not if another program has changed
// the table since.
func (b *batch) continues(saved tables.DataVersion) bool {
	isWithin := b.From.Counter < saved.Counter && saved.Counter < b.To.Counter && saved.Timestamp <= b.To.Timestamp
	return saved == b.From || isWithin
}

// append appends the changes that are not durable yet. If it returns false, the caller saves the tables.
func (l *changeLog) append(t *Tables) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.durable == nil {
		return false
	}
	topics, topicsKnown := batchSince(t.topics.Table, l.durable[TopicsTable])
	groups, groupsKnown := batchSince(t.groups, l.durable[GroupsTable])
	if !topicsKnown || !groupsKnown {
		return false
	}
	added := slices.DeleteFunc([]batch{topics, groups}, func(b batch) bool { return b.From == b.To })
	if len(added) == 0 {
		return true
	}
	if l.write(added) != nil { // the save removes an incomplete line, or reports the failure of the disk
		l.durable = nil
		return false
	}
	for _, b := range added {
		l.durable[b.Table] = b.To
	}
	l.batches = append(l.batches, added...)
	return true
}

func batchSince[V any](table *catalog.Table[V], from tables.DataVersion) (batch, bool) {
	changes, ok := table.ChangesSince(from)
	return batch{table.Kind().Name, from, changes.Version, string(table.Kind().Encode(changes))}, ok
}

func (l *changeLog) write(added []batch) error {
	isNew := !l.exists
	l.exists = true
	f, err := fsutil.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	if err = encodeBatches(f, added); err == nil {
		err = fsutil.SyncData(f)
	}
	if err == nil && isNew {
		err = fsutil.SyncDir(filepath.Dir(l.path))
	}
	return errors.Join(err, f.Close())
}

func encodeBatches(f *os.File, batches []batch) error {
	var text bytes.Buffer
	for _, b := range batches {
		line, _ := json.Marshal(b) // cannot fail
		text.Write(layout.AddChecksum(line))
		text.WriteByte('\n')
	}
	_, err := f.Write(text.Bytes())
	return err
}

// trim removes the batches that the files of the tables contain. saved has the versions of these, by table.
func (l *changeLog) trim(saved map[string]tables.DataVersion) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.batches = slices.DeleteFunc(l.batches, func(b batch) bool { return b.To.Counter <= saved[b.Table].Counter })
	if len(l.batches) > 0 {
		err = layout.Replace(l.path, func(f *os.File) error { return encodeBatches(f, l.batches) })
	} else if l.exists {
		if err = os.Remove(l.path); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		l.exists = err != nil
	}
	if err != nil {
		l.durable = nil
		return fmt.Errorf("trim %s: %w", l.path, err)
	}
	l.durable = saved
	for _, b := range l.batches {
		l.durable[b.Table] = b.To
	}
	return nil
}

// load returns the batches of the file, up to a line that is corrupt, or that a crash has left incomplete.
func (l *changeLog) load() (batches []batch, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	text, err := os.ReadFile(l.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	l.exists = true
	for line := range bytes.Lines(text) {
		var b batch
		if layout.VerifyChecksum(l.path, line) != nil || json.Unmarshal(line, &b) != nil {
			break
		}
		batches = append(batches, b)
	}
	return batches, err
}

// close makes later appends fail.
func (l *changeLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.durable = nil
}

// replay returns a saved table with the batches that continue it.
func replay[V any](k *catalog.Kind[V], saved tables.Configs[V], batches []batch) tables.Configs[V] {
	version, entries := saved.Version, map[string]*catalog.Entry[V]{}
	for _, b := range batches {
		if b.Table != k.Name || !b.continues(version) {
			continue
		}
		changes, err := k.Decode([]byte(b.Text))
		if err != nil {
			break
		}
		for name := range changes.Stamps {
			entries[name] = new(catalog.EntryOf(changes, name))
		}
		version = b.To
	}
	return catalog.WithEntries(saved, entries, version)
}
