package replication

import (
	"errors"

	"github.com/warmlog/warmlog/internal/files/archived"
)

// RocketMQ and releases up to 0.5 know no archive. As a master, such a node would delete segments before their upload,
// and move consumers past the archived messages. So it must not get a log that has an archive:
//
//   - A master refuses it as a slave as soon as it has a bucket, because the first record can follow at any time. With
//     a lease, the refused node therefore leaves the in-sync set before that record is confirmed, and is not elected.
//   - A node whose log has an archive refuses its requests, and does not follow it. Only if it has begun a later epoch
//     by force, its report counts, because the group would have two masters otherwise.
//
// A bucket alone does not stop a slave, which keeps its segments until a master has uploaded them.

// Both nodes report these errors.
var (
	errArchiveRelease  = errors.New("the log has an archive, which releases up to 0.5 ignore: upgrade the older node")
	errArchiveProtocol = errors.New("the log has an archive, which needs warmlog's replication protocol at both nodes")
)

func (n *Node) hasArchive() bool { return n.parts.Archive.Head().Exists() }

// joinArchive gives this store the branch of the node whose log it shares. So a restored backup that returns to its
// group is no copy any more, whereas the empty slave of a copy becomes one.
func (n *Node) joinArchive(w *welcome) error {
	switch a := n.parts.Archive; {
	case w.Archive.Exists():
		return a.Join(w.Origin)
	case w.WritesArchive && !a.IsEstablished(): // it copies nothing, because it has at least the log of the other node
		return a.Join(archived.Origin{})
	}
	return nil
}
