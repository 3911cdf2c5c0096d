package metadata

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/message"
)

// A topics.json that is torn, missing or replaced by an older one can lack the age of a topic. Retention would then
// delete its messages at the age of the store. Two files prevent that (TestLostTableKeepsTheAgesOfTopics):
//
//   - warmlog/ages is a copy of the topics that have or had an age, with their stamps. It is saved before the table,
//     and Load takes the entries that are newer than those of the table.
//   - The file of [catalog.Lack] exists if the table was lost together with the copy, or if a new broker has not
//     received the table of its group yet.

// agesFiles is the state of these two files.
type agesFiles struct {
	mayLack atomic.Bool
	version atomic.Int64 // the result of LimitsVersion that the copy has

	// Tables.saving guards these.
	names map[string]int64 // of the entries in the copy
	text  string           // of the copy; empty: unknown
}

var errAgesFile = kinds.New("bad-ages", "the copy of the ages of topics cannot be read")

func (t *Tables) agesCopy() layout.Sealed {
	return layout.Sealed{Path: filepath.Join(t.o.Dir, "warmlog", "ages"), Name: "topics", Kind: errAgesFile}
}

// AgesLack returns an error if the table may lack the ages of some topics, because it is new or was lost.
func (t *Tables) AgesLack() error {
	if !t.ages.mayLack.Load() {
		return nil
	}
	return fmt.Errorf("topics.json is new, or was lost or outdated, and may lack the ages of topics: connect a broker "+
		"that has them, or set reserve.time of each such topic again and then remove %s", t.topics.Lack.Path())
}

// AcceptAges ends AgesLack, and reports whether it had an error. The caller saves the tables and sends them.
func (t *Tables) AcceptAges() bool { return t.ages.mayLack.Swap(false) }

// loadAges returns the copy, or nil if it is missing or corrupt. The caller holds saving.
func (t *Tables) loadAges() (*tables.Configs[tables.Topic], error) {
	var text string
	err := t.agesCopy().Read(&text)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, message.ErrCorrupt) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	copied, err := t.topics.Kind().Decode([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", t.agesCopy().Path, err)
	}
	t.ages.names, t.ages.text = maps.Clone(copied.Stamps), text
	return &copied, nil
}

// completeAges adds the newer entries of the copy to a loaded table. Without a copy, it decides whether the table may
// lack ages. last describes the table that the broker has written last. The caller holds saving.
func (t *Tables) completeAges(
	c, copied *tables.Configs[tables.Topic], origin tables.Origin, last tableDigest,
) {
	if t.topics.Lack.Find() {
		t.ages.mayLack.Store(true)
	}
	if copied != nil {
		if names := takeNewer(c, copied); len(names) > 0 && t.o.Logger != nil {
			t.o.Logger.Warn("topics.json is outdated; topics with an age are restored from their copy",
				"count", len(names), "first", names[0], "copy", t.agesCopy().Path)
		}
		return
	}
	isMissing := origin.Path == ""
	// RocketMQ writes neither digests, stamps nor checksums, and its topics have no ages.
	paths := layout.Store(t.o.Dir)
	mayHaveHadAges := last.Entries != nil || c.Stamps != nil || paths.IsAside(paths.Topics())
	isOlder := c.Version.Counter < last.Version.Counter && c.Version.Timestamp < last.Version.Timestamp
	switch {
	case mayHaveHadAges && (isMissing || origin.Why != nil || isOlder):
		t.ages.mayLack.Store(true)
		_ = t.topics.Lack.Mark() // for the operator; a save repeats it before it replaces the evidence
	case isMissing && t.o.JoinsGroup && !t.hasSegments():
		t.ages.mayLack.Store(true)
	}
}

func (t *Tables) hasSegments() bool {
	files, _ := fsutil.List(layout.Store(t.o.Dir).CommitLog()) // opening the store reports an error
	return len(files) > 0
}

// takeNewer replaces the entries of a table by the newer ones of the copy, and returns their sorted names. The time of
// the table's version stays, so that the table of another broker still counts as newer.
func takeNewer(c, copied *tables.Configs[tables.Topic]) (names []string) {
	entries := map[string]*catalog.Entry[tables.Topic]{}
	for name, stamp := range copied.Stamps {
		own := c.Stamps[name]
		if c.Stamps == nil { // RocketMQ's table has all changes up to its version, also the deletions
			own = c.Version.Timestamp
		}
		if stamp > own {
			entries[name] = new(catalog.EntryOf(*copied, name))
		}
	}
	version := c.Version
	version.Counter += int64(len(entries))
	*c = catalog.WithEntries(*c, entries, version)
	return slices.Sorted(maps.Keys(entries))
}

// areAgesSaved reports whether the two files are current.
func (t *Tables) areAgesSaved() bool {
	return t.ages.version.Load() == t.topics.LimitsVersion() && t.topics.Lack.IsMarked() == t.ages.mayLack.Load()
}

// saveAgesLocked writes the two files. The caller holds saving, and must not save the table after an error.
func (t *Tables) saveAgesLocked() error {
	if err := fsutil.MkdirAll(filepath.Dir(t.topics.Lack.Path()), 0o750); err != nil {
		return err
	}
	mayLack := t.ages.mayLack.Load() // before the snapshot, which has the ages once that is false
	if mayLack {
		if err := t.topics.Lack.Mark(); err != nil {
			return fmt.Errorf("record that topics may lack their ages: %w", err)
		}
	}
	if err := t.saveCopyLocked(); err != nil {
		// The table matters more than its copy, which must not stay as it is. The next save writes it again.
		t.ages.text = ""
		return layout.Remove(t.agesCopy().Path)
	}
	if !mayLack {
		t.topics.Lack.Unmark()
	}
	return nil
}

func (t *Tables) saveCopyLocked() error {
	version := t.topics.LimitsVersion() // before the snapshot
	if t.ages.version.Load() == version && t.ages.text != "" {
		return nil
	}
	all := t.topics.Snapshot()
	copied := tables.Configs[tables.Topic]{Table: map[string]tables.Topic{}, Stamps: map[string]int64{}}
	for name, topic := range all.Table {
		if t.topics.IsWatched(name, &topic) {
			catalog.EntryOf(all, name).StoreIn(&copied, name)
		}
	}
	for name := range t.ages.names { // an older table must not bring back an age that has ended
		catalog.EntryOf(all, name).StoreIn(&copied, name)
	}
	if text := string(t.topics.Kind().Encode(copied)); text != t.ages.text {
		if err := t.agesCopy().Write(text); err != nil {
			return err
		}
		t.ages.names, t.ages.text = copied.Stamps, text
	}
	t.ages.version.Store(version)
	return nil
}
