package metadata

import (
	"encoding/json"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
)

// digests is the file warmlog/digests. It describes the tables as the broker has last written them. An operator who
// edits an entry leaves its stamp as it is. Without the digests, other brokers would keep their entry, or restore a
// removed one (TestEditsOfAStoppedBrokerSpread).
//
// The file may be older or newer than the tables, or missing. An edit can then go unnoticed, but none is made up.
type digests struct {
	Topics tableDigest `json:"topics"`
	Groups tableDigest `json:"groups"`
}

type tableDigest struct {
	Version tables.DataVersion `json:"version"`
	Entries map[string]digest  `json:"entries"` // including deleted ones
}

// digest is the stamp of an entry and its checksum, which is 0 for a deleted one.
type digest [2]int64

func digestOf[V any](c *tables.Configs[V], name string, encode func(*V, string) []byte) digest {
	d := digest{catalog.StampOf(*c, name)}
	if value, exists := c.Table[name]; exists {
		d[1] = int64(crc32.ChecksumIEEE(encode(&value, name))) + 1
	}
	return d
}

func digestTable[V any](c *tables.Configs[V], encode func(*V, string) []byte) tableDigest {
	all := tableDigest{Version: c.Version, Entries: make(map[string]digest, len(c.Table))}
	for name := range c.Table {
		all.Entries[name] = digestOf(c, name, encode)
	}
	for name, stamp := range c.Stamps {
		if c.Deleted(name) {
			all.Entries[name] = digest{stamp}
		}
	}
	return all
}

// stampEdits gives new stamps to the entries of a loaded table that an operator has added, changed or removed. Each
// change by a broker has another stamp and another version.
func stampEdits[V any](c *tables.Configs[V], saved tableDigest, encode func(*V, string) []byte) {
	sameVersion := saved.Entries != nil && c.Version == saved.Version
	if c.Stamps == nil && !sameVersion { // RocketMQ has written it
		return
	}
	known := map[string]digest{}
	if sameVersion {
		for name := range c.Table {
			known[name] = digest{}
		}
	}
	maps.Copy(known, saved.Entries)
	edited := map[string]int64{}
	for name, was := range known {
		now := digestOf(c, name, encode)
		if now[1] != was[1] && (sameVersion || now[0] == was[0] && was[0] > 0) && !protocol.IsSystemTopic(name) {
			edited[name] = catalog.NextStamp(max(now[0], was[0]))
		}
	}
	if len(edited) == 0 {
		return
	}
	if c.Stamps == nil {
		c.Stamps = map[string]int64{}
		for name, was := range saved.Entries {
			c.Stamps[name] = was[0]
		}
	}
	maps.Copy(c.Stamps, edited)
	c.Version = c.Version.Next()
}

func (t *Tables) digestsPath() string { return filepath.Join(t.o.Dir, "warmlog", "digests") }

// loadDigests returns the digests, or none if their file cannot be used.
func (t *Tables) loadDigests() (saved digests) {
	text, err := os.ReadFile(t.digestsPath())
	if err != nil || layout.VerifyChecksum(t.digestsPath(), text) != nil || json.Unmarshal(text, &saved) != nil {
		return digests{}
	}
	return saved
}

// SaveDigests records the present topics and groups, so that Load notices edits of their files. It need not follow each
// Save.
func (t *Tables) SaveDigests() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	if t.files == nil {
		return ErrClosed
	}
	now := t.Snapshot()
	versions := [2]tables.DataVersion{now.Topics.Version, now.Groups.Version}
	if t.files.digested != nil && versions == *t.files.digested {
		return nil
	}
	text, err := json.Marshal(digests{
		Topics: digestTable(&now.Topics.Configs, (*tables.Topic).Encode),
		Groups: digestTable(&now.Groups.Configs, (*tables.Group).Encode),
	})
	if err == nil {
		err = layout.Replace(t.digestsPath(), func(f *os.File) error {
			_, err := f.Write(layout.AddChecksum(text))
			return err
		})
	}
	if err == nil {
		t.files.digested = &versions
	}
	return err
}
