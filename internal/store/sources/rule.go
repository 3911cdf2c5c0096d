package sources

import "time"

// Standing tells whether the group waits for a node.
type Standing string

// The standings of a node.
const (
	Ordinary Standing = ""
	Source   Standing = "source"
	GivenUp  Standing = "given-up" // until it connects again
)

// Limits are those of a node's retention. 0 is no limit.
type Limits struct {
	Bytes int64         `json:"bytes,omitempty"` // by Retention.MaxBytes, or by its share of the disk
	Age   time.Duration `json:"age,omitempty"`
}

// Description is what a node tells the others about its log.
type Description struct {
	Name  string `json:"name"`
	Start int64  `json:"start"` // physical offset where its log begins
	// ID identifies its store, which may return under another name. A saved entry may lack it.
	ID string `json:"id,omitempty"`
	// Limits count only with HasLimits. A saved entry may lack them.
	Limits    Limits `json:"limits,omitzero"`
	HasLimits bool   `json:"hasLimits,omitempty"`
	// Supplies is set if a master can fetch its records.
	Supplies bool `json:"supplies,omitempty"`
}

// Node is what the group knows of a node.
type Node struct {
	Description
	Standing Standing `json:"standing,omitempty"`
	// Round counts the changes of Standing. If two nodes disagree, the higher one holds.
	Round int64 `json:"round,omitempty"`
	// End is the physical offset that the log of an absent source had reached, or 0.
	End int64 `json:"end,omitempty"`
	// IsAbsent is set if the master has no connection with it.
	IsAbsent bool `json:"absent,omitempty"`
	// Commit is the last change of the archive whose record it is known to have. IsExpected is set if it counts as
	// given up only because it has long been absent: see archive.go.
	Commit     int64 `json:"commit,omitempty"`
	IsExpected bool  `json:"expected,omitempty"`
}

// scale has what the rule needs to know of the log, in bytes.
type scale struct{ end, segment int64 }

// keepsMore reports whether a node keeps so much more than another one that the group must wait for it.
//
// Only the limit that ends the other log counts. Otherwise two nodes with the same age on disks of different sizes
// would wait for each other's last segment. Without known limits, the lengths of the logs stand in for them.
func (s scale) keepsMore(node, other *Description) bool {
	own, theirs := node.Limits, other.Limits
	length := s.end - other.Start
	switch {
	case !node.HasLimits || !other.HasLimits:
		return s.isMuchMore(s.end-node.Start, length)
	case theirs.Bytes > 0 && (theirs.Age == 0 || length >= theirs.Bytes/2):
		return own.Bytes == 0 || s.isMuchMore(own.Bytes, theirs.Bytes)
	}
	return theirs.Age > 0 && (own.Age == 0 || own.Age/2 >= theirs.Age)
}

// isMuchMore compares two sizes. Logs with the same limits can differ by two segments.
func (s scale) isMuchMore(bytes, other int64) bool {
	return bytes/2 >= other && bytes-other > 2*s.segment
}

// standingOf returns the standing that a master gives a node. It stays a source for as long as it has older messages
// than another one, also if the limits have changed.
func (s scale) standingOf(node *Node, isConnected bool, all []Node) Standing {
	if node.Standing == GivenUp && !isConnected {
		return GivenUp
	}
	for i := range all {
		other := &all[i]
		if other.Name == node.Name || other.Standing == GivenUp {
			continue
		}
		stays := node.Standing == Source && node.Start < other.Start
		// The log of an absent node would seem to grow with that of the master.
		isComparable := isConnected || node.HasLimits && other.HasLimits
		if stays || isComparable && s.keepsMore(&node.Description, &other.Description) {
			return Source
		}
	}
	return Ordinary
}
