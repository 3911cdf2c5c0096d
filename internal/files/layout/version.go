package layout

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// NewerError is the error for data that a later release has written. It is an [ErrUnsupported], and no corruption:
// the caller must neither repair nor replace the data.
type NewerError struct {
	Name    string // of the file or key
	Version int
	Known   int // the highest version that this release reads
}

func (e *NewerError) Error() string {
	return fmt.Sprintf("%s: version %d is %v: a newer release wrote it, and this one reads up to version %d; "+
		"upgrade warmlog", e.Name, e.Version, ErrUnsupported, e.Known)
}

func (e *NewerError) Unwrap() error { return ErrUnsupported }

// CheckJSONVersion returns a [NewerError] if a JSON object has a field "version" above the known one. The caller
// reports other faults when it decodes the object.
func CheckJSONVersion(name string, object []byte, known int) error {
	if version := jsonVersion(object); version > known {
		return &NewerError{Name: name, Version: version, Known: known}
	}
	return nil
}

// jsonVersion returns the field "version" of a JSON object, or 0.
func jsonVersion(object []byte) int {
	var head struct {
		Version int `json:"version"`
	}
	if json.Unmarshal(object, &head) != nil {
		return 0
	}
	return head.Version
}

// replicationVersion is the version of [Store.ReplicationFile]. It has the members of version 1, but release 0.7
// refuses it, whose elections would lose the records that only a majority has confirmed.
const replicationVersion = 2

// ReplicationFile returns the file with the state of replication. Its errors for corruption wrap kind.
func (s Store) ReplicationFile(kind error) Sealed {
	return Sealed{
		Path: s.Replication(), Name: "state", Kind: kind, Version: replicationVersion, Newest: replicationVersion,
	}
}

// CheckVersions returns a [NewerError] if a later release has written one of the small files of a store. It changes
// nothing. The readers of the files report other faults.
func CheckVersions(s Store) error {
	if _, err := ReadState(s.State()); errors.Is(err, ErrUnsupported) {
		return err
	}
	for _, file := range []struct {
		path  string
		known int
	}{{s.Deleted(), amendableVersion}, {s.Replication(), replicationVersion}, {s.Clock(), sealedVersion}} {
		text, _ := Sealed{Path: file.path}.readFile()
		if err := CheckJSONVersion(file.path, text, file.known); err != nil {
			return err
		}
	}
	return nil
}

// checkSlots returns a [NewerError] if a slot of a state file has a later version.
//
// One changed bit can turn the digit of the version into a higher one. Such a slot is corrupt: it is valid with the
// digit of a known version, and the other slot is valid as it is.
func checkSlots(path string, slots [2][]byte) error {
	const at = len(stateMagic) - 1 // of the digit
	for i, slot := range slots {
		digit := slot[at]
		if !bytes.HasPrefix(slot, []byte(stateMagic[:at])) || digit <= tablesMagic[at] || digit > '9' {
			continue
		}
		fits := func(magic string) bool { return validSlot(slices.Concat([]byte(magic), slot[len(magic):])) }
		flipped := fits(tablesMagic) || fits(archivedMagic) || fits(stateMagic) || fits(format1Magic)
		if !flipped || !validSlot(slots[1-i]) {
			return &NewerError{Name: path, Version: int(digit - '0'), Known: int(tablesMagic[at] - '0')}
		}
	}
	return nil
}

func validSlot(slot []byte) bool {
	_, seq, _ := decodeSlot(slot)
	return seq > 0
}
