// Package configfile opens a table in the directory config for the process that has locked the store.
//
// Invariant: a file that cannot be read is never overwritten, and its backup is never used without a warning.
//
// A file that a crash has torn is renamed, and the backup takes its place. Any other unreadable file was probably
// edited. Its backup lacks the edit, such as a revoked permission, so Open fails.
package configfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/warmlog/warmlog/internal/base/fastjson"
	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// Loader is a function like [tables.LoadTopics].
type Loader[T any] func(path string) (*T, tables.Origin, error)

// Open returns a table, and the file that saves it. The table is nil if neither the file nor its backup exists. logger
// may be nil.
func Open[T any](path string, load Loader[T], logger *slog.Logger) (*T, *tables.File, error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	table, origin, err := load(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	switch {
	case origin.Why == nil:
	case errors.Is(origin.Why, fs.ErrNotExist):
		logger.Warn("a configuration file is missing; using its backup", "file", path, "backup", origin.Path)
	default:
		kept, err := setAside(path, origin)
		if err != nil {
			return nil, nil, err
		}
		logger.Warn("a configuration file is torn; using its backup, which can be older",
			"error", origin.Why, "backup", origin.Path, "kept", kept)
	}
	if origin.Skipped > 0 {
		logger.Warn("ignoring entries with a negative queue or offset",
			"file", origin.Path, "entries", origin.Skipped, "firstAtByte", origin.SkippedAt)
	}
	return table, tables.NewFile(path, origin), nil
}

// setAside renames a torn file, and returns its new path. A rename, unlike a copy, works on a full disk.
func setAside(path string, origin tables.Origin) (string, error) {
	torn := errors.Is(origin.Why, tables.ErrEmpty) || errors.Is(origin.Why, tables.ErrTooLarge)
	if !torn {
		data, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		torn = isTorn(data)
	}
	if !torn {
		return "", fmt.Errorf("%w; correct the file, or move it away to use the earlier content in %s",
			origin.Why, origin.Path)
	}
	kept := path + ".torn-" + time.Now().UTC().Format("20060102T150405.000000Z")
	if err := os.Rename(path, kept); err != nil {
		return "", fmt.Errorf("%w; keep the file: %w", origin.Why, err)
	}
	return kept, nil
}

// isTorn reports whether data is what a crash leaves of a file that is overwritten in place: its beginning, zeros or
// other binary data, or a complete text before the end of a longer one.
func isTorn(data []byte) bool {
	text, err := textfile.Decode(data)
	if err != nil {
		return true
	}
	isBinary := func(r rune) bool { return r < ' ' && r != '\t' && r != '\n' && r != '\r' }
	if bytes.ContainsFunc(text, isBinary) {
		return true
	}
	var syntax *fastjson.SyntaxError
	if !errors.As(fastjson.Unmarshal(text, new(json.RawMessage)), &syntax) {
		return false
	}
	if syntax.Offset == int64(len(text)) {
		return true
	}
	var members map[string]json.RawMessage // an object, not the first name of one that lacks its opening brace
	return fastjson.Unmarshal(text[:syntax.Offset], &members) == nil
}
