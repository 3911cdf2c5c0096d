package progress

import "github.com/warmlog/warmlog/internal/files/tables"

// ErrNoGoodCopy is returned if a file or its backup exists, but neither can be used. It wraps both errors. The caller
// decides whether to continue without the file: consumers would then begin again.
var ErrNoGoodCopy = tables.ErrNoGoodCopy

// Key identifies the progress of a group on a topic: "topic@group", as in RocketMQ.
type Key string

// Names returns the topic and the group of a key. It decodes the names that are escaped there: topics with an @, and
// invalid UTF-8.
func (k Key) Names() (topic, group string) { return tables.Key(k).Names() }

// Offsets is the content of consumerOffset.json: the progress of consumer groups.
//
// A broker does not check what clients commit, so its file can have negative queue ids and offsets. These entries are
// ignored and counted ([Origin]).
type Offsets struct {
	// Table has the next offset to consume by queue id. A group without a commit can have an empty entry.
	Table map[Key]map[int32]int64

	version tables.DataVersion
	rest    tables.Members // with the stamps
}

func offsetsOf(o *tables.Offsets) *Offsets {
	if o == nil {
		return nil
	}
	return &Offsets{Table: withKeys[Key](o.Table), version: o.Version, rest: o.Rest}
}

func (o *Offsets) inner() *tables.Offsets {
	if o == nil {
		return nil
	}
	return &tables.Offsets{Table: withKeys[tables.Key](o.Table), Version: o.version, Rest: o.rest}
}

// withKeys returns a table with another type of keys. Both share the maps of the queues.
func withKeys[To, From ~string](table map[From]map[int32]int64) map[To]map[int32]int64 {
	converted := make(map[To]map[int32]int64, len(table))
	for key, queues := range table {
		converted[To(key)] = queues
	}
	return converted
}

// Encode returns the text of consumerOffset.json.
func (o *Offsets) Encode() []byte { return o.inner().Encode() }

// ParseOffsets decodes the result of [Offsets.Encode]. from describes the source of the text in errors.
func ParseOffsets(from string, text []byte) (*Offsets, error) {
	o, err := tables.ParseOffsets(from, text)
	return offsetsOf(o), err
}

// Origin describes the file that a table was read from.
type Origin struct {
	Path      string // of the file or its backup
	Why       error  // why the backup was used, or nil if it was not
	Skipped   int    // invalid entries that were ignored: see [Offsets]
	SkippedAt int64  // byte of the file where the first of them begins
}

// String describes the origin for a log.
func (o Origin) String() string { return tables.Origin(o).String() }

// LoadOffsets reads consumerOffset.json. If that is missing or corrupt, it reads the backup, which has the suffix .bak.
// The error is [ErrNoGoodCopy], fs.ErrNotExist if both are missing, or that of reading the file.
//
// A corrupt file can also be an edit with a mistake, which [File.Save] would overwrite. Check Origin.Why before you
// save.
func LoadOffsets(path string) (*Offsets, Origin, error) {
	o, origin, err := tables.LoadOffsets(path)
	return offsetsOf(o), Origin(origin), err
}

// File writes a file and its backup. It must not be used concurrently.
type File struct{ inner *tables.File }

// NewFile returns the file at a path. from is the Origin that [LoadOffsets] returned, or zero if there was no file.
// With it, a corrupt file never replaces the backup.
func NewFile(path string, from Origin) *File { return &File{tables.NewFile(path, tables.Origin(from))} }

// Save replaces the content of the file, and the backup by the content before. It returns when both are on disk. A
// crash at any moment leaves one of them complete, and [LoadOffsets] finds it. Content that is the same as before is
// not written again. The file gets the member warmlogChecksum, which a later edit must remove.
func (f *File) Save(text []byte) error { return f.inner.Save(text) }
