package layout

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/message"
)

// One flipped bit in a limit could delete messages at all nodes (TestCorruptLimitDeletesNoMessages). So each JSON file
// with state has a checksum, and its reader verifies it. This file has the rule for those that fail: the next writer of
// the store sets them aside as NAME.corrupt-TIME before anything is loaded, and their owners then recover as from a
// lost file. They stay in their directory, because a rename there works on a full disk and on any mount.
//
// The files of a voter, warmlog/state and the queue table are not listed. A crash may tear them, so each has a twin.

// stateFile is a JSON file with state.
type stateFile struct {
	path   string
	verify func(path string, text []byte) error
	// stays is set if a missing file would allow more than a corrupt one. A copy is set aside then, and the owner finds
	// the corruption itself. For example, a store without a file of users admits all clients.
	stays bool
}

func (s Store) stateFiles() []stateFile {
	all := []stateFile{
		{path: s.Users(), verify: VerifyChecksum, stays: true},
		{path: s.in("config/warmlogSettings.json"), verify: VerifyChecksum, stays: true},
		{path: s.in("config/warmlogChanges"), verify: verifyLines, stays: true},
		{path: s.in("config/kvConfig.json"), verify: VerifyChecksum},
		{path: s.in("config/warmlogBrokers.json"), verify: VerifyChecksum},
		{path: s.in("warmlog/digests"), verify: VerifyChecksum},
		{path: s.Takeover(), verify: VerifyChecksum, stays: true},
		{path: s.Clock(), verify: verifySealed("clock"), stays: true},
		{path: s.Gaps(), verify: verifySealed("gaps"), stays: true},
		{path: s.Replication(), verify: verifySealed("state")},
		{path: s.Deleted(), verify: verifySealed("deleted")},
		{path: s.Floors(), verify: verifySealed("floors")},
		{path: s.Sources(), verify: verifySealed("sources")},
		{path: s.Archive(), verify: verifySealed("archive")},
		{path: s.Corrupt(), verify: verifySealed("ranges")},
		{path: s.Findings(), verify: verifySealed("offsets")},
		{path: s.in("warmlog/carried.4"), verify: verifySealed("carried")},
		{path: s.in("warmlog/carried.6"), verify: verifySealed("carried")},
		{path: s.in("warmlog/ages"), verify: verifySealed("topics")},
	}
	for _, table := range []string{"topics", "consumerOffset", "subscriptionGroup", "delayOffset"} {
		for _, suffix := range []string{".json", ".json.bak"} {
			all = append(all, stateFile{path: filepath.Join(s.Config(), table+suffix), verify: VerifyChecksum})
		}
	}
	return all
}

// verifyLines is VerifyChecksum for a file with an object in each line. A crash can leave the last one incomplete.
func verifyLines(path string, text []byte) error {
	for line := range bytes.Lines(text) {
		isTorn := !bytes.HasSuffix(line, []byte("\n")) && !json.Valid(line[:len(line)-1])
		if err := VerifyChecksum(path, line); err != nil && !isTorn {
			return err
		}
	}
	return nil
}

var errSealed = kinds.New("bad-state-file", "the file with state cannot be read")

// verifySealed returns the check of a [Sealed] or [Amendable] file whose value has a name.
func verifySealed(name string) func(string, []byte) error {
	return func(path string, text []byte) (err error) {
		file := Sealed{Path: path, Name: name, Kind: errSealed, Newest: amendableVersion}
		switch {
		case !bytes.HasPrefix(text, []byte(`{"version"`)) && !bytes.Contains(text, []byte(`"xxhash64"`)):
			// It shows no trace of a checksum, so its owner decides.
		case name == "deleted":
			_, err = (&Amendable[json.RawMessage]{Sealed: file}).Read()
		default:
			err = file.Read(new(json.RawMessage))
		}
		return err
	}
}

// maxVerifiedSize is the size of the largest table. The owner of a larger file decides about it.
const maxVerifiedSize = 128 << 20

// corruption returns why the file is corrupt, or nil. Its owner reports other faults, such as a missing permission.
func (f stateFile) corruption() *message.CorruptionError {
	info, err := os.Stat(f.path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxVerifiedSize {
		return nil
	}
	text, err := os.ReadFile(f.path)
	if err != nil {
		return nil
	}
	c, _ := errors.AsType[*message.CorruptionError](f.verify(f.path, text))
	return c
}

// CorruptFiles returns the corruption of the JSON files with state in a store. It changes nothing.
func CorruptFiles(s Store) (all []*message.CorruptionError) {
	for _, f := range s.stateFiles() {
		if c := f.corruption(); c != nil {
			all = append(all, c)
		}
	}
	return all
}

// SetCorruptFilesAside sets the files of [CorruptFiles] aside, and logs each. The caller holds the lock of the store.
func SetCorruptFilesAside(s Store, logger *slog.Logger) error {
	for _, f := range s.stateFiles() {
		if err := f.setAsideIfCorrupt(logger); err != nil {
			return err
		}
	}
	return nil
}

// SetAsideIfCorrupt is [SetCorruptFilesAside] for one file of [AddChecksum] that needs no store.
func SetAsideIfCorrupt(path string, logger *slog.Logger) error {
	return stateFile{path: path, verify: VerifyChecksum}.setAsideIfCorrupt(logger)
}

func (f stateFile) setAsideIfCorrupt(logger *slog.Logger) error {
	c := f.corruption()
	if c == nil {
		return nil
	}
	kept, err := f.setAside()
	if err != nil {
		return fmt.Errorf("%w; set the file aside: %w", c, err)
	}
	logger.Error("a file with state is corrupt, and counts as lost", "error", c, "kept", kept)
	return nil
}

// asideMark follows the name of a file that was set aside.
const asideMark = ".corrupt-"

func (f stateFile) setAside() (kept string, _ error) {
	info, err := os.Stat(f.path)
	if err != nil {
		return "", err
	}
	// With the time of its last change, a file that stays gets one copy, and not one at each start.
	kept = f.path + asideMark + info.ModTime().UTC().Format("20060102T150405.000000Z")
	if !f.stays {
		return kept, errors.Join(os.Rename(f.path, kept), fsutil.SyncDir(filepath.Dir(kept)))
	}
	text, err := os.ReadFile(f.path)
	if err == nil {
		err = fsutil.WriteFile(kept, text, 0o600) // it can have passwords
	}
	if fsutil.NoSpace(err) { // the store must open, because that frees the disk
		return "", nil
	}
	return kept, errors.Join(err, fsutil.SyncEach([]string{kept, filepath.Dir(kept)}))
}

// FilesAside returns the paths of the corrupt files that were set aside in a store, until an operator removes them.
func FilesAside(s Store) (all []string) {
	for _, dir := range []string{s.Config(), filepath.Dir(s.State())} {
		entries, _ := os.ReadDir(dir) // a new store lacks it
		for _, e := range entries {
			if strings.Contains(e.Name(), asideMark) {
				all = append(all, filepath.Join(dir, e.Name()))
			}
		}
	}
	return all
}

// IsAside reports whether [FilesAside] has an earlier content of the file at a path in the store.
func (s Store) IsAside(path string) bool {
	return slices.ContainsFunc(FilesAside(s), func(kept string) bool { return strings.HasPrefix(kept, path+asideMark) })
}
