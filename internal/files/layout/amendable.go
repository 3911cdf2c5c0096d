package layout

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// Amendable is a [Sealed] file whose value can be large. A change need not replace it: the file can have room for
// amendments, which are values of the same type. Its version is then 2:
//
//	{"version":2,"NAME":…,"xxhash64":"…","amendments":"5b7b…|5b7b…|........"}
//
// An amendment overwrites the first dots with its JSON and a checksum, both in hexadecimal, and a bar. The checksum is
// the xxhash64 of the 32 bytes before the amendment and of its JSON. Those bytes contain the previous checksum, so they
// identify the whole file up to there.
//
// Unlike an appended line, this keeps the file valid JSON, also if a write is torn. It also tells a torn write from
// corruption: a torn amendment still has a dot before its bar,
// and no single changed bit makes a dot. Everything after the first dot is ignored.
//
// An Amendable is not safe for concurrent use.
type Amendable[V any] struct {
	Sealed
	end     int64  // offset after the last amendment, or after the value, that was read or written
	mark    []byte // the bytes before end; nil: the content is unknown
	room    int64  // dots that Amend may overwrite
	hasRoom bool   // the file may have version 2
}

const (
	amendableVersion = 2
	amendmentsBegin  = `,"amendments":"`
	amendmentsEnd    = `"}`
	vacant           = '.'
	terminator       = '|'
	markSize         = 32
	checksumDigits   = 16

	// A value of up to maxReplaced bytes is cheap to replace. Its file gets no room, and so keeps version 1.
	maxReplaced = 16 << 10
	// A larger value gets this part of its size as room. So the replacements add a constant factor to the amendments.
	roomShare = 2
)

// HasRoom reports whether the file may have version 2.
func (f *Amendable[V]) HasRoom() bool { return f.hasRoom }

// Read returns the value, followed by its amendments. Its errors are those of [Sealed.Read].
func (f *Amendable[V]) Read() ([]V, error) {
	f.mark, f.room = nil, 0 // the dots may hide the rest of a torn amendment
	b, err := f.readFile()
	if err != nil {
		return nil, err
	}
	if err := CheckJSONVersion(f.Path, b, amendableVersion); err != nil {
		return nil, err
	}
	values := make([]V, 1)
	at := bytes.LastIndex(b, []byte(amendmentsBegin))
	if f.hasRoom = at >= 0; !f.hasRoom {
		if err := f.decode(b, sealedVersion, &values[0]); err != nil {
			return nil, err
		}
		f.setEnd(int64(len(b)), b)
		return values, nil
	}
	if err := f.decode(append(b[:at:at], '}'), amendableVersion, &values[0]); err != nil {
		return nil, err
	}
	at += len(amendmentsBegin)
	text, _, hasDot := bytes.Cut(b[at:], []byte{vacant})
	if !hasDot || !bytes.HasSuffix(b, []byte(amendmentsEnd)) {
		return nil, f.corruption(int64(len(b)), io.ErrUnexpectedEOF)
	}
	f.setEnd(int64(at), b[:at])
	return f.decodeAmendments(values, text)
}

// ReadNew returns the amendments that another process has written since the last Read or ReadNew. It reads nothing
// else. If ok is false, the file was replaced or has a fault, and the caller must use Read.
func (f *Amendable[V]) ReadNew() (amendments []V, ok bool) {
	file, err := os.Open(f.Path)
	if err != nil {
		return nil, false
	}
	defer file.Close()
	if !f.hasMark(file) {
		return nil, false
	}
	text, err := bufio.NewReader(io.NewSectionReader(file, f.end, maxFileSize)).ReadBytes(vacant)
	if !f.hasRoom {
		return nil, len(text) == 0 && errors.Is(err, io.EOF)
	}
	if err != nil {
		return nil, false
	}
	amendments, err = f.decodeAmendments(nil, text[:len(text)-1])
	return amendments, err == nil
}

// decodeAmendments appends the amendments of the text between end and the first dot, and moves end past them.
func (f *Amendable[V]) decodeAmendments(values []V, text []byte) ([]V, error) {
	for {
		digits, rest, isWhole := bytes.Cut(text, []byte{terminator})
		if !isWhole && len(bytes.TrimLeft(digits, "0123456789abcdef")) == 0 {
			return values, nil
		}
		whole := text[:len(text)-len(rest)]
		raw, err := hex.AppendDecode(nil, digits[:max(0, len(digits)-checksumDigits)])
		if err != nil || !bytes.Equal(f.encodeAmendment(raw), whole) {
			err = errors.New("checksum mismatch in an amendment")
		}
		var v V
		if err == nil {
			err = json.Unmarshal(raw, &v)
		}
		if err != nil {
			f.mark = nil
			return nil, f.corruption(f.end, err)
		}
		f.setEnd(f.end+int64(len(whole)), slices.Concat(f.mark, whole))
		values, text = append(values, v), rest
	}
}

func (f *Amendable[V]) encodeAmendment(raw []byte) []byte {
	return fmt.Appendf(nil, "%x%0*x%c", raw, checksumDigits, xxhash.Sum64(slices.Concat(f.mark, raw)), terminator)
}

// setEnd sets the offset of the next amendment. before ends with the bytes before that offset.
func (f *Amendable[V]) setEnd(end int64, before []byte) {
	f.end, f.mark = end, slices.Clone(before[max(0, len(before)-markSize):])
}

// hasMark reports whether a file has the known content up to end.
func (f *Amendable[V]) hasMark(file *os.File) bool {
	found := make([]byte, len(f.mark))
	_, err := file.ReadAt(found, f.end-int64(len(found)))
	return f.mark != nil && err == nil && bytes.Equal(found, f.mark)
}

// Write replaces the file by one without amendments. A large value gets room for them if the disk has the space.
func (f *Amendable[V]) Write(v V) error {
	f.mark, f.room = nil, 0
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(raw) > maxReplaced {
		if err := f.writeWithRoom(raw); !fsutil.NoSpace(err) {
			return err
		}
	}
	if err := f.replace(f.seal(raw, sealedVersion)); err != nil {
		return err
	}
	f.hasRoom = false
	return nil
}

func (f *Amendable[V]) writeWithRoom(raw []byte) error {
	f.hasRoom = true
	head := append(bytes.TrimSuffix(f.seal(raw, amendableVersion), []byte("}")), amendmentsBegin...)
	room := len(raw) / roomShare
	// One dot always stays, and ends the amendments.
	if err := f.replace(slices.Concat(head, bytes.Repeat([]byte{vacant}, room+1), []byte(amendmentsEnd))); err != nil {
		return err
	}
	f.setEnd(int64(len(head)), head)
	f.room = int64(room)
	return nil
}

// Amend adds an amendment to the file of the last Write. If isDone, it is on disk. Otherwise the caller must use Write,
// which also reports a failure of the disk. isBegun is set if the file may have the amendment until then.
func (f *Amendable[V]) Amend(v V) (isBegun, isDone bool) {
	room := f.room
	f.room = 0 // unless this succeeds
	raw, err := json.Marshal(v)
	if err != nil || room == 0 {
		return false, false
	}
	text := f.encodeAmendment(raw)
	if int64(len(text)) > room {
		return false, false
	}
	file, err := os.OpenFile(f.Path, os.O_RDWR, 0)
	if err != nil {
		return false, false
	}
	defer file.Close()
	if !f.hasMark(file) {
		return false, false
	}
	if _, err := file.WriteAt(text, f.end); err != nil || fsutil.SyncData(file) != nil {
		return true, false
	}
	f.setEnd(f.end+int64(len(text)), slices.Concat(f.mark, text))
	f.room = room - int64(len(text))
	return true, true
}
