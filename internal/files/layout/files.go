package layout

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/message"
)

// tempSuffix is the suffix of unfinished files. [RemoveTemp] removes those that a crash left.
const tempSuffix = ".tmp"

// ErrNameUnsynced is the error of a replacement that has taken place, but that a power cut can undo.
var ErrNameUnsynced = errors.New("the file was replaced, but its directory was not synced")

// Replacement is new content of a file, on disk under a temporary name.
type Replacement struct{ path, temp string }

// Prepare writes new content of a file by fill, and syncs it. The temporary file is in the same directory,
// since the directories of a store may be on different file systems. For a symbolic link, the target is
// replaced.
func Prepare(path string, fill func(*os.File) error) (*Replacement, error) {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	r := &Replacement{path, path + tempSuffix}
	f, err := fsutil.Create(r.temp)
	if err != nil {
		return nil, err
	}
	err = fill(f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		r.Discard()
		return nil, err
	}
	return r, nil
}

// Discard removes the new content.
func (r *Replacement) Discard() { _ = os.Remove(r.temp) }

// Commit replaces the content of the file. A crash leaves the old content or the new one.
func (r *Replacement) Commit() error {
	if err := os.Rename(r.temp, r.path); err != nil {
		r.Discard()
		return err
	}
	if err := fsutil.SyncDir(filepath.Dir(r.path)); err != nil {
		return fmt.Errorf("%w: %w", ErrNameUnsynced, err)
	}
	return nil
}

// Replace replaces the content of a file: see [Prepare].
func Replace(path string, fill func(*os.File) error) error {
	r, err := Prepare(path, fill)
	if err != nil {
		return err
	}
	return r.Commit()
}

// Remove removes a file and, if it is a symbolic link, its target. A missing file is no error.
func Remove(path string) error {
	target, err := filepath.EvalSymlinks(path)
	if err == nil && target != path {
		err = os.Remove(target)
	}
	if err == nil {
		err = os.Remove(path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// RemoveTemp removes the temporary files that a crash left in a directory.
func RemoveTemp(dir string) error {
	names, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, n := range names {
		if strings.HasSuffix(n.Name(), tempSuffix) {
			if err := os.Remove(filepath.Join(dir, n.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// Sealed is a small JSON file with a checksum:
//
//	{"version":1,"NAME":…,"xxhash64":"…"}
//
// The checksum is that of the JSON value of NAME, in hexadecimal.
type Sealed struct {
	Path string
	Name string
	Kind error // is wrapped by the error of a corrupt file
	// Version is the version that is written, and Newest the highest one that is read; 0: 1. All have one layout.
	Version, Newest int
}

const (
	sealedVersion = 1
	// maxFileSize is the size of 10 million tombstones. A larger file is not read.
	maxFileSize = 1 << 30
)

// Read decodes the value into v. The error is fs.ErrNotExist for a missing file, a *message.CorruptionError for a
// corrupt one, and a [NewerError] for a later version.
func (f Sealed) Read(v any) error {
	b, err := f.readFile()
	if err != nil {
		return err
	}
	if err := CheckJSONVersion(f.Path, b, max(f.Newest, sealedVersion)); err != nil {
		return err
	}
	return f.decode(b, max(jsonVersion(b), sealedVersion), v)
}

func (f Sealed) decode(b []byte, wantVersion int, v any) error {
	var all map[string]json.RawMessage
	err := json.Unmarshal(b, &all)
	if err == nil {
		if version := string(all["version"]); version != strconv.Itoa(wantVersion) {
			err = fmt.Errorf("invalid version %.20q", version)
		} else if string(all["xxhash64"]) != jsonHash(all[f.Name]) {
			err = errors.New("checksum mismatch")
		} else {
			err = json.Unmarshal(all[f.Name], v)
		}
	}
	if err != nil {
		return f.corruption(0, err)
	}
	return nil
}

// Write replaces the value. It is on disk when Write returns.
func (f Sealed) Write(v any) error {
	content, err := f.encode(v)
	if err != nil {
		return err
	}
	return f.replace(content)
}

func (f Sealed) replace(content []byte) error {
	return Replace(f.Path, func(to *os.File) error {
		_, err := to.Write(content)
		return err
	})
}

func (f Sealed) encode(v any) ([]byte, error) {
	raw, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return f.seal(raw, max(f.Version, sealedVersion)), nil
}

func (f Sealed) seal(raw []byte, version int) []byte {
	return fmt.Appendf(nil, `{"version":%d,%q:%s,"xxhash64":%s}`, version, f.Name, raw, jsonHash(raw))
}

func jsonHash(raw []byte) string { return strconv.Quote(strconv.FormatUint(xxhash.Sum64(raw), 16)) }

// readFile is os.ReadFile with a limit.
func (f Sealed) readFile() ([]byte, error) {
	if info, err := os.Stat(f.Path); err == nil && info.Size() > maxFileSize {
		return nil, f.corruption(maxFileSize, fmt.Errorf("the file has %d bytes", info.Size()))
	}
	return os.ReadFile(f.Path)
}

func (f Sealed) corruption(off int64, cause error) error {
	return &message.CorruptionError{File: f.Path, Offset: off, Err: fmt.Errorf("%w: %w", f.Kind, cause)}
}
