package pagecache

import "time"

// Presence is the residency of a range of a file.
type Presence uint8

const (
	Unknown  Presence = iota
	InMemory          // all pages are resident
	OnDisk            // at least one page is not
)

// Answer is the kernel's answer about a range.
type Answer struct {
	Presence
	Calls           int   // ranges that the kernel was asked about
	Pages, Resident int64 // of the range
}

// Mapping is a reference to mapped bytes of a file, with a cache of their residency. Offsets count from the first of
// these bytes. Two values are equal if they are the same mapping.
type Mapping interface {
	// Release returns the reference. The bytes must not be used afterwards.
	Release()
	// Lookup returns the cached residency of a range, and its age. It makes no system call.
	Lookup(off, n int64) (Presence, time.Duration)
	// Query asks the kernel about a range, and caches the answer.
	Query(off, n int64) Answer
}
