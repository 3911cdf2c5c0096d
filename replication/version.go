package replication

import (
	"cmp"
	"fmt"
)

// Versions of this package's protocol. A node speaks all from the oldest to the newest.
//
// Version 1 is that of release 0.1, and version 4 that of 0.2. Version 5 adds the kinds of frames after
// kindProof. New fields in JSON frames need no new version if a node that ignores them stays correct.
const (
	wireVersion   = 4 // the oldest
	newestVersion = 5
)

// versions is the range of versions that a node speaks. The connecting node sends it in its hello, and the other one
// names the newest common version in its welcome. The handshake up to there is the same in all versions from 4 on.
type versions struct {
	// Oldest has the name under which release 0.2 expects its only version.
	Oldest int `json:"version"`
	Newest int `json:"newestVersion,omitempty"` // 0: Oldest
}

// spoken are the versions of this release.
var spoken = versions{Oldest: wireVersion, Newest: newestVersion}

func (v versions) newest() int { return max(v.Oldest, v.Newest) }

func (v versions) String() string {
	if v.newest() == v.Oldest {
		return fmt.Sprintf("version %d", v.Oldest)
	}
	return fmt.Sprintf("versions %d to %d", v.Oldest, v.Newest)
}

// negotiate returns the newest version that the listening and the connecting node both speak. Both nodes report the
// error, so it names them by their part in the connection.
func negotiate(listening, connecting versions) (int, error) {
	common := min(listening.newest(), connecting.newest())
	if common >= max(listening.Oldest, connecting.Oldest) {
		return common, nil
	}
	advice := fmt.Sprintf("upgrade the older node to version %d or later", max(listening.Oldest, connecting.Oldest))
	if connecting.newest() == 1 {
		advice += ", or let the slave use RocketMQ's protocol (Options.Protocol = RocketMQ) until then"
	}
	return 0, fmt.Errorf("no common protocol version: the connecting node speaks %v, the listening node %v: %s",
		connecting, listening, advice)
}

// decodeWelcome decodes a welcome. It returns an error if the other node has chosen a version that this one does not
// speak.
func decodeWelcome(b []byte) (welcome, error) {
	chosen, err := decode[versions](kindWelcome, b)
	if err != nil {
		return welcome{}, err
	}
	chosen.Oldest = cmp.Or(chosen.Oldest, 4) // release 0.2 names none
	if _, err := negotiate(versions{Oldest: chosen.Oldest}, spoken); err != nil {
		return welcome{}, fmt.Errorf("%w by this node: %w", ErrRefused, err)
	}
	return decode[welcome](kindWelcome, b)
}

// speaksVersion1 reports whether the node that has greeted speaks version 1, which sends its hello without
// authentication.
func (l *link) speaksVersion1() (bool, error) {
	head, err := l.r.Peek(headSize)
	return err == nil && kind(head[12]) == kindHello, err
}

// noAnswer explains why a node has not answered the greeting. One of version 1 waits for a hello instead. It is not
// sent one to find out: a RocketMQ master would read those bytes as an acknowledgement.
func noAnswer(err error) error {
	return fmt.Errorf("no answer to the greeting; the other node may require TLS, or speak another protocol: "+
		"this node needs version %d or later, and follows one of version 1 or RocketMQ "+
		"with Options.Protocol = RocketMQ: %w", spoken.Oldest, err)
}
