package metadata

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/configfile"
)

// ErrClosed is the result of a save before Load has succeeded, or after Close.
var ErrClosed = errors.New("the files of topics and groups are not open")

type files struct {
	topics, groups, delays *tables.File
	written                *[2]tables.DataVersion // of the topics and the groups in their files; nil: unknown
	digested               *[2]tables.DataVersion // of the topics and the groups in the file of digests; nil: unknown
}

// Load reads the files, and adds the topics that each broker needs. The caller holds the lock of the store until it has
// called Close. Otherwise two processes could overwrite each other's changes.
func (t *Tables) Load() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	in := func(name string) string { return filepath.Join(t.o.Dir, "config", name) }
	topics, err := t.topics.Open(t.o.Logger)
	if err != nil {
		return err
	}
	groups, groupsFile, err := configfile.Open(in("subscriptionGroup.json"), tables.LoadGroups, t.o.Logger)
	if err != nil {
		return err
	}
	delays, delaysFile, err := configfile.Open(in("delayOffset.json"), tables.LoadDelayOffsets, t.o.Logger)
	if err != nil {
		return err
	}
	batches, err := t.changes.load()
	if err != nil {
		return err
	}
	copied, err := t.loadAges()
	if err != nil {
		return err
	}
	t.files = &files{topics: topics.File, groups: groupsFile, delays: delaysFile}
	groups = cmp.Or(groups, &tables.Groups{})
	t.mu.Lock()
	t.topicsRest, t.groupsRest, t.forbidden = topics.Rest, groups.Rest, groups.Forbidden
	if delays != nil {
		t.delays = *delays
	}
	t.mu.Unlock()

	saved := t.loadDigests()
	t.EditTopics(func(c *tables.Configs[tables.Topic]) bool {
		if *c = replay(t.topics.Kind(), topics.Configs, batches); c.Table != nil {
			stampEdits(c, saved.Topics, (*tables.Topic).Encode)
		}
		t.completeAges(c, copied, topics.Origin, saved.Topics)
		return true
	})
	t.EditGroups(func(c *tables.Configs[tables.Group]) bool {
		if *c = replay(groupKind, groups.Configs, batches); c.Table != nil {
			stampEdits(c, saved.Groups, (*tables.Group).Encode)
		}
		t.initialGroups = c.Table
		return true
	})
	t.encode() // measures the tables
	return nil
}

// encode returns the files of the topics and the groups with their versions, and measures both tables.
func (t *Tables) encode() (topics, groups []byte, versions [2]tables.DataVersion) {
	topics = t.topics.Measure(func() []byte {
		now := t.Snapshot().Topics
		versions[0] = now.Version
		return now.Encode()
	})
	groups = t.groups.Measure(func() []byte {
		now := t.Snapshot().Groups
		versions[1] = now.Version
		return now.Encode()
	})
	return topics, groups, versions
}

// Save writes all tables to their files.
func (t *Tables) Save() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	if t.files == nil {
		return ErrClosed
	}
	delays := t.Delays()
	err := errors.Join(t.saveConfigsLocked(), t.files.delays.Save(delays.Encode()))
	if err == nil {
		// A backup takes the place of a corrupt file, so it must not restore a permission that the last change has
		// withdrawn. After a failure the next call tries again.
		_, _ = t.files.topics.RenewBackup(), t.files.groups.RenewBackup()
	}
	return err
}

// SaveConfigs writes the topics and the groups. Concurrent callers share one write.
func (t *Tables) SaveConfigs() error {
	call := t.requested.Add(1)
	t.saving.Lock()
	defer t.saving.Unlock()
	if t.saved >= call {
		return nil
	}
	if t.files == nil {
		return ErrClosed
	}
	return t.saveConfigsLocked()
}

// saveConfigsLocked writes the topics and the groups, unless their files are current. The caller holds saving.
func (t *Tables) saveConfigsLocked() error {
	included := t.requested.Load() // before the snapshot
	// First, so that the copy is never older than the table.
	if err := t.saveAgesLocked(); err != nil {
		return err
	}
	if topics, groups := t.Revisions(); t.files.written != nil &&
		*t.files.written == [2]tables.DataVersion{topics.Version, groups.Version} {
		return nil
	}
	t.files.written = nil
	topics, groups, versions := t.encode()
	if err := errors.Join(t.files.topics.Save(topics), t.files.groups.Save(groups)); err != nil {
		return err
	}
	err := t.changes.trim(map[string]tables.DataVersion{TopicsTable: versions[0], GroupsTable: versions[1]})
	if err == nil {
		t.saved, t.files.written = included, &versions
	}
	return err
}

// Close waits for a running save, and makes later ones fail with ErrClosed. It does not save. The tables stay readable.
func (t *Tables) Close() {
	t.saving.Lock()
	defer t.saving.Unlock()
	t.files = nil
	t.changes.close()
}
