package archived

import (
	"fmt"
	"math/rand/v2"
	"path"
	"strconv"
)

// ID is a random number that names a log, a writer or an object. It also holds checksums.
type ID uint64

// NewID returns an ID that is not 0.
func NewID() ID { return ID(rand.Uint64() | 1) }

// The ID of a new log begins with logMark; an archive without the mark keeps its segments: see [ID.FreesSegments].
// Unlike a field of the head, the mark outlasts the loss of the log's records, and a restore.
const logMark ID = 0x07a7c1

// logMarkFrom is the number of random bits below logMark.
const logMarkFrom = 40

// NewLogID returns the ID for the log of a new archive.
func NewLogID() ID { return logMark<<logMarkFrom | NewID()&(1<<logMarkFrom-1) }

// FreesSegments reports whether the archive of a log was begun under the rule of warmlog.Archive.FreeSegments.
func (id ID) FreesSegments() bool { return id>>logMarkFrom == logMark }

func (id ID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// MarshalText implements [encoding.TextMarshaler].
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (id *ID) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 64)
	*id = ID(n)
	return err
}

// Branch names the roots that one store, or one group, writes: see branches.go. The IDs of its objects begin with it,
// unless it is the branch 0, with which each archive begins.
type Branch uint32

// NewBranch returns a branch that is not 0.
func NewBranch() Branch { return Branch(rand.Uint32() | 1) }

func (b Branch) String() string {
	if b == 0 {
		return "original"
	}
	return fmt.Sprintf("%08x", uint32(b))
}

// branchFrom is the number of bits below the branch in the ID of an object.
const branchFrom = 32

// mark returns an ID for an object of the branch.
func (b Branch) mark(id ID) ID {
	if b == 0 {
		return id
	}
	return ID(b)<<branchFrom | id&(1<<branchFrom-1)
}

// Ref identifies an object of a log. The zero value is none.
type Ref struct {
	Commit int64 `json:"commit"` // the number of the root for which it was written, from 1 on
	ID     ID    `json:"id"`
}

// folder is the beginning of the keys of one kind of object.
type folder string

// A lost page or root would cost the messages of many objects, so the bucket has each twice.
const (
	dataFolder   folder = "data/"
	configFolder folder = "config/"
	rootFolder   folder = "catalog/roots/"
	pageFolder   folder = "catalog/pages/"
	copyFolder   folder = "catalog/copies/" // of pages
	headFolder   folder = "heads/"          // copies of roots, with the ID of their writer

	// These folders have only markers.
	clockFolder folder = "clock/"            // one for each sweep, whose time is that of the bucket
	ownerFolder folder = "owners/"           // one for each take-over, with its number and its branch
	lostFolder  folder = "catalog/given-up/" // one for each page that was given up
)

// key is the place of an object in the bucket.
type key struct {
	folder folder
	log    ID
	Ref
}

func (k key) String() string { return fmt.Sprintf("%s%v-%012d-%v", k.folder, k.log, k.Commit, k.ID) }

func (k key) in(f folder) key { return key{f, k.log, k.Ref} }

// original returns the key of the page that a copy repeats, and any other key as it is.
func (k key) original() key {
	if k.folder == copyFolder {
		return k.in(pageFolder)
	}
	return k
}

// parseKey returns false for any text that this package would not use as a key.
func parseKey(text string) (k key, ok bool) {
	dir, name := path.Split(text)
	switch k.folder = folder(dir); k.folder {
	case dataFolder, configFolder, rootFolder, pageFolder, copyFolder, headFolder, clockFolder, ownerFolder,
		lostFolder:
		_, err := fmt.Sscanf(name, "%x-%d-%x", &k.log, &k.Commit, &k.ID)
		return k, err == nil && k.String() == text && k.Commit < maxNumber/2
	}
	return k, false
}
