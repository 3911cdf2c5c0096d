package catalog

import (
	"context"
	"encoding/json"
	"math"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/statelog"
)

// A change costs one record, and no write of the file. The file follows at a check of retention, before a segment is
// deleted, and at Close. Its mark tells which records it has. So a file that is lost, torn or outdated is completed
// from the log, or else known to be incomplete.

// mark tells which records a table has.
type mark struct {
	// Next is the queue offset below which it has all records, or -1 if it may lack other entries.
	Next int64 `json:"next"`
	// Last is the record before Next, or zero if that is unknown.
	Last statelog.RecordID `json:"last,omitzero"`
	// End is the physical offset from which on it has no record.
	End int64 `json:"end"`
}

// allRecords is Next and End of a file without a mark, until the log is read.
const allRecords = math.MaxInt64

// markMember is the member of topics.json with the mark.
const markMember = "warmlogRecords"

// cutMark returns the mark among the unknown members of a file, or nil, and the other members.
func cutMark(rest tables.Members) (*mark, tables.Members) {
	var members struct {
		Mark *mark `json:"warmlogRecords"`
	}
	if json.Unmarshal(rest, &members) != nil || members.Mark == nil {
		return nil, rest
	}
	return members.Mark, WithMember(rest, markMember, nil)
}

// snapshot is a whole table with its mark.
type snapshot struct {
	entries Entries[tables.Topic]
	at      mark
}

// snapshotOf prepares the content of a file for [Catalog.install].
func (t *Topics) snapshotOf(file *tables.Topics, at mark) *snapshot {
	s := &snapshot{t.Kind().entriesOf(file.Configs), at}
	for name, topic := range file.Table {
		s.entries.size.Bytes += entryBytes(name, &topic)
	}
	return s
}

// entryBytes estimates the size of an entry without encoding it.
func entryBytes(name string, topic *tables.Topic) int {
	const ofRocketMQ = 160
	return ofRocketMQ + 3*len(name) + len(topic.Rest)
}

// install replaces the table. The caller holds mu, or has the catalogue alone.
func (c *Catalog) install(s *snapshot) {
	c.topics.replace(s.entries)
	if c.at = s.at; len(s.entries.base.Table) > 0 || s.at.Next < 0 {
		c.hasTable.Store(true)
	}
}

// encode returns the text of the file, with its mark.
func (c *Catalog) encode() (text []byte, at mark) {
	text = c.topics.Measure(func() []byte {
		c.mu.Lock()
		file := tables.Topics{Configs: c.topics.Snapshot(), Rest: c.rest}
		at = c.at
		c.mu.Unlock()
		if file.Table == nil {
			file.Table = map[string]tables.Topic{}
		}
		member, _ := json.Marshal(at) // cannot fail
		file.Rest = WithMember(file.Rest, markMember, member)
		return file.Encode()
	})
	return text, at
}

// save writes the file unless it is current. The file of a broker stays as it is until a topic changes.
func (c *Catalog) save(ctx context.Context) error {
	return c.saveIf(ctx, func(saved, now mark) bool {
		if saved.Next == allRecords {
			return c.hasChanged()
		}
		return saved != now || c.isAdopted.Load()
	})
}

// saveIf writes the file if a function of its mark and that of the table returns true.
func (c *Catalog) saveIf(ctx context.Context, isDue func(saved, now mark) bool) error {
	c.saving.Lock()
	defer c.saving.Unlock()
	c.mu.Lock()
	now := c.at
	c.mu.Unlock()
	switch {
	case !isDue(c.saved, now):
		return nil
	case c.unusable != nil:
		return c.unusable
	case c.file == nil:
		return warmlog.ErrClosed
	}
	wasAdopted := c.isAdopted.Swap(false)
	text, at := c.encode()
	// No file may have a change whose record a power cut removes: it could not be taken back.
	err := parts.Of(c.store).Flush(ctx, min(at.End, c.parts.Log.Max()))
	if err == nil {
		err = c.file.Save(text)
	}
	if err != nil {
		c.isAdopted.CompareAndSwap(false, wasAdopted)
		return err
	}
	if c.saved.End > at.End { // the backup has abandoned changes, or no mark, and would pass for complete
		_ = c.file.RenewBackup() // the file itself is saved
	}
	path := c.topics.paths.Topics()
	c.saved, c.file = at, tables.NewFile(path, tables.Origin{Path: path}) // the former one keeps a copy of the text
	c.nextSave = time.Now().Add(time.Duration(max(len(text)-smallFile, 0)) * pausePerByte)
	return nil
}

// A file of more than smallFile bytes is saved without need at 100 KB/s at most. One with 100,000 topics is then
// written every five minutes.
const (
	smallFile    = 128 << 10
	pausePerByte = 10 * time.Microsecond
)

// saveIfDue is save, unless that of a large file was only a moment ago. It keeps the replay after a crash short.
func (c *Catalog) saveIfDue(ctx context.Context) error {
	c.saving.Lock()
	isDue := !time.Now().Before(c.nextSave)
	c.saving.Unlock()
	if !isDue && !c.isNeededByExpired() {
		return nil
	}
	return c.save(ctx)
}

// hasChanged reports whether the table differs from the file that Load has found.
func (c *Catalog) hasChanged() bool { return c.topics.Revision().Version != c.loaded }

// savedNext returns the queue offset below which the file has all records.
func (c *Catalog) savedNext() int64 {
	c.saving.Lock()
	defer c.saving.Unlock()
	if c.saved.Next == allRecords && c.hasChanged() {
		return 0
	}
	return c.saved.Next
}

// isNeededByExpired reports whether the file lacks records that have left the log.
func (c *Catalog) isNeededByExpired() bool {
	first, _ := c.bounds(context.WithoutCancel(c.ctx))
	return c.savedNext() < first
}
