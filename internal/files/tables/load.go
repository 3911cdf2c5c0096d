package tables

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/message"
)

// ErrNoGoodCopy is returned if a file or its backup exists, but neither can be used. It wraps both errors.
// The caller decides whether to continue without the file: consumers would then begin again.
var ErrNoGoodCopy = errors.New("neither the file nor its backup can be used")

// Corruption of a file. Each is a [message.ErrCorrupt].
var (
	ErrEmpty    = kinds.New("empty-file", "the file is empty")
	ErrTooLarge = kinds.New("too-large", "the file exceeds the size limit")
	ErrNotJSON  = kinds.New("not-json", "the file is neither JSON nor fastjson's dialect of it")
	ErrContent  = kinds.New("bad-content", "the JSON does not have the expected content")
)

// MaxFileSize is the maximum size of a file in bytes, enough for 10 million queues. Decoding needs 6 times the size of
// a real file in memory, and at most 25 times that of a malicious one (measured).
const MaxFileSize = 128 << 20

// backupSuffix is appended to the name of a file for its backup.
const backupSuffix = ".bak"

// Origin describes the file that a table was read from.
type Origin struct {
	Path      string // of the file or its backup
	Why       error  // why the backup was used, or nil if it was not
	Skipped   int    // invalid entries that were ignored: see [Offsets]
	SkippedAt int64  // byte of its text, in UTF-8 without a mark, where the first of them begins
}

// String describes the origin for a log.
func (o Origin) String() string {
	s := o.Path
	if o.Why != nil {
		s += fmt.Sprintf(", because of %v", o.Why)
	}
	if o.Skipped > 0 {
		s += fmt.Sprintf(", without %d entries that name no queue or no offset, the first at byte %d", o.Skipped, o.SkippedAt)
	}
	return s
}

// load reads a file or its backup by the rules in the package comment.
func load[T any](path string, decode func(*cursor) (*T, error)) (*T, Origin, error) {
	v, from, err := readFile(path, decode)
	missing := errors.Is(err, fs.ErrNotExist)
	if err == nil || !missing && !errors.Is(err, message.ErrCorrupt) {
		return v, from, err
	}
	v, from, backupErr := readFile(path+backupSuffix, decode)
	switch {
	case backupErr == nil:
		from.Why = err
		return v, from, nil
	case missing && errors.Is(backupErr, fs.ErrNotExist):
		return nil, Origin{}, fmt.Errorf("%w, and there is no %s%s", err, path, backupSuffix)
	default:
		return nil, Origin{}, fmt.Errorf("%w: %w; %w", ErrNoGoodCopy, present(err), present(backupErr))
	}
}

// present removes the class fs.ErrNotExist from an error: one of the two files exists.
func present(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New(err.Error())
	}
	return err
}

func readFile[T any](path string, decode func(*cursor) (*T, error)) (*T, Origin, error) {
	data, err := readAll(path)
	if err != nil {
		return nil, Origin{}, err
	}
	if err := layout.VerifyChecksum(path, data); err != nil {
		return nil, Origin{}, err
	}
	src, err := textfile.Decode(data)
	if err != nil {
		return nil, Origin{}, &message.CorruptionError{File: path, Err: fmt.Errorf("%w: %w", ErrNotJSON, err)}
	}
	c, err := newCursor(path, src)
	if err != nil {
		return nil, Origin{}, locate(err, src)
	}
	v, err := decode(c)
	if err != nil {
		return nil, Origin{}, locate(err, src)
	}
	return v, Origin{Path: path, Skipped: c.skipped, SkippedAt: c.skippedAt}, nil
}

// locate adds line and column to an error in the text of a file. Its offset is one in that text, too.
func locate(err error, text []byte) error {
	var c *message.CorruptionError
	if !errors.As(err, &c) {
		return err
	}
	return &message.CorruptionError{
		File: c.File, Offset: c.Offset,
		Err: fmt.Errorf("%s: %w", textfile.Position(text, c.Offset), c.Err),
	}
}

// parse decodes a text from another source than a file, which from describes in errors.
func parse[T any](from string, src []byte, decode func(*cursor) (*T, error)) (*T, error) {
	if err := layout.VerifyChecksum(from, src); err != nil { // the text can be that of a file, as in an archive
		return nil, err
	}
	c, err := newCursor(from, src)
	if err != nil {
		return nil, err
	}
	return decode(c)
}

func readAll(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() { // opening a pipe waits for a writer
		return nil, &fs.PathError{Op: "read", Path: path, Err: errors.New("not a regular file")}
	}
	if info.Size() > MaxFileSize {
		return nil, tooLarge(path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var buf bytes.Buffer
	buf.Grow(int(info.Size()) + bytes.MinRead)
	if _, err := buf.ReadFrom(io.LimitReader(f, MaxFileSize+1)); err != nil {
		return nil, err
	}
	switch {
	case buf.Len() == 0:
		return nil, &message.CorruptionError{File: path, Err: ErrEmpty}
	case buf.Len() > MaxFileSize: // it has grown
		return nil, tooLarge(path)
	}
	return buf.Bytes(), nil
}

func tooLarge(path string) error {
	return &message.CorruptionError{File: path, Offset: MaxFileSize, Err: fmt.Errorf("%w: the limit is %d bytes", ErrTooLarge, MaxFileSize)}
}
