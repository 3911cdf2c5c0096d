package layout

import (
	"bytes"
	"fmt"
	"os"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/message"
)

// A file that RocketMQ reads, or that a user may edit, cannot be [Sealed]. It gets a checksum as its first member:
//
//	{"warmlogChecksum":{"xxhash64":"16 hexadecimal digits"},"dataVersion":…}
//
// The hash is that of all bytes after this member, without white space at the end of the file. A file that begins in
// any other way has no checksum: RocketMQ, an earlier release or an editor has written it.
//
// The member counts only in the first place, because release 0.8 keeps unknown members when it rewrites a table, and
// moves them to the end. Readers drop such an outdated one. Its value is an object, because that release expects
// nothing else in the files of settings and of brokers.

// ChecksumMember is the name of the member with the checksum.
const ChecksumMember = "warmlogChecksum"

const (
	checksumBegin = `{"` + ChecksumMember + `":{"xxhash64":"`
	checksumEnd   = `"}`
	checksumSize  = len(checksumBegin) + checksumDigits + len(checksumEnd)
	whiteSpace    = " \t\r\n"
)

// ErrChecksum is the corruption of a file that [VerifyChecksum] finds.
var ErrChecksum = kinds.New("bad-file-checksum", "the file does not match its checksum")

// HasChecksum reports whether a text begins with a checksum.
func HasChecksum(text []byte) bool { return bytes.HasPrefix(text, []byte(checksumBegin)) }

// LacksChecksum reports whether a file is missing or has no checksum, so that its owner should write it anew.
func LacksChecksum(path string) bool {
	head := make([]byte, len(checksumBegin))
	if f, err := os.Open(path); err == nil {
		_, _ = f.ReadAt(head, 0) // a shorter file has none
		_ = f.Close()
	}
	return !HasChecksum(head)
}

// AddChecksum returns a JSON object with its checksum. It returns any other text as it is, and also one that has a
// checksum, so that a copy of a corrupt file does not become valid.
func AddChecksum(object []byte) []byte {
	members, isObject := bytes.CutPrefix(object, []byte("{"))
	if !isObject || HasChecksum(object) {
		return object
	}
	separator := ","
	if bytes.HasPrefix(bytes.TrimLeft(members, whiteSpace), []byte("}")) {
		separator = ""
	}
	text := slices.Concat(make([]byte, checksumSize), []byte(separator), members)
	copy(text, checksumBegin+digitsOf(text[checksumSize:])+checksumEnd)
	return text
}

func digitsOf(rest []byte) string {
	return fmt.Sprintf("%0*x", checksumDigits, xxhash.Sum64(bytes.TrimRight(rest, whiteSpace)))
}

// VerifyChecksum returns a *message.CorruptionError if the text of a file has a checksum, and does not match it.
func VerifyChecksum(path string, text []byte) error {
	if len(text) < checksumSize {
		return nil // no file of ours is that short, so its reader rejects a remainder
	}
	head, digits := string(text[:checksumSize]), digitsOf(text[checksumSize:])
	// If the name of the member is corrupt, its digits still show that the file has had a checksum.
	hasChecksum := HasChecksum(text) || head[len(checksumBegin):][:checksumDigits] == digits
	if !hasChecksum || head == checksumBegin+digits+checksumEnd {
		return nil
	}
	const format = "%w; if you have edited it, remove its member %s"
	return &message.CorruptionError{File: path, Err: fmt.Errorf(format, ErrChecksum, ChecksumMember)}
}
