package replication

import (
	"errors"

	"github.com/warmlog/warmlog/internal/files/archived"
)

// RocketMQ knows no archive. As a master, it would delete segments before their upload, and move consumers past the
// archived messages. So it must not get a log that has an archive:
//
//   - A master refuses it as a slave as soon as it has a bucket, because the first record can follow at any time.
//   - A node whose log has an archive does not follow it. A bucket alone does not stop a slave, which keeps its
//     segments until a master has uploaded them.

var errArchiveProtocol = errors.New("the log has an archive, which needs warmlog's replication protocol at both nodes")

func (n *Node) hasArchive() bool { return n.log.Archive.Head().Exists() }

// joinArchive gives this store the branch of the node whose log it shares. So a restored backup that returns to its
// group is no copy any more, whereas the empty slave of a copy becomes one.
func (n *Node) joinArchive(w *welcome) error {
	switch a := n.log.Archive; {
	case w.Archive.Exists():
		return a.Join(w.Origin)
	case w.WritesArchive && !a.IsEstablished(): // it copies nothing, because it has at least the log of the other node
		return a.Join(archived.Origin{})
	}
	return nil
}
