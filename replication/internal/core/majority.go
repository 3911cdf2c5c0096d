package core

// An elected leader confirms a record although a minority of the in-sync set lacks it. doc.go has the proof.

// Majority tells in a [Report] how far a node is prepared for such records. It is 0 at the releases that are not, and
// the driver refuses those.
type Majority uint8

// Bound is the Majority of each node of this release: it has a store that those releases refuse. A node of release 0.8
// can report 1 instead. It becomes bound by the first report that says so, and needs nothing else.
const Bound Majority = 2

// MaxSpare returns how many members of an in-sync set with a size may lack a confirmed record.
func MaxSpare(size int) int { return max(size-1, 0) / 2 }
