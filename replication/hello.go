package replication

import (
	"time"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// purpose is what a node wants from the one that it connects to.
type purpose string

const (
	toFollow   purpose = ""         // to be a slave
	toComplete purpose = "complete" // a master that starts, or a slave that is promoted: the messages that it lacks
	toSupply   purpose = "supply"   // a slave: to answer the fetches of its master
	toCall     purpose = "call"     // any node: to forward calls to its master
	toOperate  purpose = "operate"  // the tool
)

// want narrows toComplete.
type want string

const (
	wantsNothing   want = ""          // for the other purposes
	wantsReport    want = "report"    // only the welcome, which a master sends, too
	wantsDocuments want = "documents" // and nothing of the log
	wantsLog       want = "log"       // whichever of the two logs has the newer epoch
)

// hello is the first frame of a node that connects.
type hello struct {
	versions

	Purpose     purpose `json:"purpose,omitempty"`
	Cluster     string  `json:"cluster"`
	Name        string  `json:"name"`
	ID          string  `json:"id"`          // of its store
	Process     string  `json:"process"`     // random: identifies a run of a node
	Address     string  `json:"address"`     // on which it serves other nodes, maybe without a host; empty: it does not
	SegmentSize int64   `json:"segmentSize"` // 0: its log is empty, and takes the other one's
	Min         int64   `json:"min"`         // physical offset of its oldest record; equal to End if it has none
	End         int64   `json:"end"`
	Epochs      epochs  `json:"epochs"`

	Origin string    `json:"origin,omitempty"` // of its voters: see strangers.go
	Tail   *logRange `json:"tail,omitempty"`   // see Node.tail

	Wants     want          `json:"wants,omitempty"`
	DeadAfter time.Duration `json:"deadAfter,omitempty"`
	Report    *core.Report  `json:"report,omitempty"` // without its epochs, which are above

	// KnowsArchives is set with toFollow and toComplete, because release 0.8 refuses the node otherwise.
	KnowsArchives bool `json:"knowsArchives,omitempty"`

	Full bool `json:"full,omitempty"` // its store lacks space: see full.go
	// Paused is set if its last connection has ended for lack of space, and it still supplies records: see full.go.
	Paused bool `json:"paused,omitempty"`

	// Acks is its Options.ExpectedAcks, or 0 for the default.
	Acks int `json:"acks,omitempty"`

	// Peers is its list in a group of peers: see members.go.
	Peers []string `json:"peers,omitempty"`

	// Demand is what its limits keep if it starts over.
	Demand retention.Demand `json:"demand,omitzero"`

	Ticket string `json:"ticket,omitempty"` // with toSupply: that of its welcome
	// Reads is, with toSupply, the number of requests that may be open.
	Reads int `json:"reads,omitempty"`
}

// majority returns Report.Majority: see checkRelease.
func (h *hello) majority() core.Majority {
	if h.Report == nil {
		return 0
	}
	return h.Report.Majority
}

// history describes the log of the node.
func (h *hello) history() *core.History {
	return &core.History{Epochs: h.Epochs, Min: h.Min, End: h.End}
}

// refusal is the reason why a node ends a connection.
type refusal struct {
	Reason string `json:"reason"`
	// Follows is the address of the master of a node that refuses because it is a slave.
	Follows string `json:"follows,omitempty"`
	// Copied: the other store has the identity of the node that refuses or of a slave, because its files were copied.
	Copied bool `json:"copied,omitempty"`
	// Self: the node has connected to itself.
	Self bool `json:"self,omitempty"`
	// Report is that of a node that refuses because of its role.
	Report *core.Report `json:"report,omitempty"`
}

// Error implements error, for the node that is refused.
func (r *refusal) Error() string { return r.Reason }

// Unwrap makes a refusal an errRefused.
func (r *refusal) Unwrap() error { return errRefused }

// welcome says where the log of a node continues.
type welcome struct {
	Name        string `json:"name"`
	SegmentSize int64  `json:"segmentSize"`
	Epochs      epochs `json:"epochs"`
	From        int64  `json:"from"` // physical offset of the next byte that is sent
	End         int64  `json:"end"`  // of the log that is copied; before it is reached, the copy is incomplete
	// Shared is the physical offset up to which both logs have the same history. Records above it are of an abandoned
	// epoch, and are moved to quarantine.
	Shared int64 `json:"shared"`
	// StartOver: the other log has none of the records that this one still has, and starts over at From. Otherwise From
	// is Shared.
	StartOver bool     `json:"startOver"`
	Same      logRange `json:"same"`  // must be equal in both logs
	Flush     bool     `json:"flush"` // the master waits until records are on the slave's disk

	Version int       `json:"version,omitempty"` // of the protocol from here on
	Tail    *logRange `json:"tail,omitempty"`    // for a node that completes its log: see Node.tail

	DeadAfter time.Duration `json:"deadAfter,omitempty"`
	Promise   time.Duration `json:"promise,omitempty"` // see core.Quorum
	Term      core.Term     `json:"term,omitzero"`
	Policy    core.Policy   `json:"policy,omitzero"`
	Report    *core.Report  `json:"report,omitempty"` // for a node that is not a slave

	Removals core.Removals `json:"removals,omitzero"`
	Bound    bool          `json:"bound,omitempty"` // see checkRelease

	KeepPoint int64 `json:"floor,omitempty"` // of the journal, for a full slave: see full.go
	// Floors tell a slave that is full or starts over which messages the master has removed: see full.go.
	Floors []retention.Floor `json:"floors,omitempty"`
	// Ticket asks a slave for a second connection, on which the master fetches records: see supply.go.
	Ticket string `json:"ticket,omitempty"`
	// TombstonesFrom is the physical offset from which on all tombstones have preceded the welcome; nil: none have.
	TombstonesFrom *int64 `json:"tombstonesFrom,omitempty"`
	// Awaited is the physical offset from which on a master keeps its log for absent slaves; nil: it awaits none.
	Awaited *int64 `json:"awaited,omitempty"`
	// Extent describes the log to a node that starts over: see startover.go.
	Extent retention.Extent `json:"extent,omitzero"`
	// Archive is the head of the archive, for a node that is full or lacks the log with its record.
	Archive archived.Head `json:"archive,omitzero"`
	// KnowsArchives is as in the hello.
	KnowsArchives bool `json:"knowsArchives,omitempty"`
	// Origin is the branch of the archive in which the log continues, if it is a copy. WritesArchive is set if the log
	// has an archive, and needs no new branch there.
	Origin        archived.Origin `json:"origin,omitzero"`
	WritesArchive bool            `json:"writesArchive,omitempty"`
}

// majority returns the Report.Majority of the node. The welcome to a slave has no report, and only tells whether that
// is Bound.
func (w *welcome) majority() core.Majority {
	switch {
	case w.Report != nil:
		return w.Report.Majority
	case w.Bound:
		return core.Bound
	}
	return 0
}

// process identifies this run of the program.
var process = randomID()
