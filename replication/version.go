package replication

import (
	"fmt"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// wireVersion is the version of this package's protocol. New fields in JSON frames need no new version if a node that
// ignores them stays correct.
const wireVersion = 5

// versions is the range of versions that a node speaks. The connecting node sends it in its hello, and the other one
// names the newest common version in its welcome. The handshake up to there must stay the same in all versions.
type versions struct {
	Oldest int `json:"version"`
	Newest int `json:"newestVersion,omitempty"` // 0: Oldest
}

// spoken are the versions of this node.
var spoken = versions{Oldest: wireVersion, Newest: wireVersion}

func (v versions) newest() int { return max(v.Oldest, v.Newest) }

func (v versions) String() string {
	if v.newest() == v.Oldest {
		return fmt.Sprintf("version %d", v.Oldest)
	}
	return fmt.Sprintf("versions %d to %d", v.Oldest, v.Newest)
}

// checkVersions returns an error unless another node speaks wireVersion. Both nodes report the error, so it does not
// call either of them "this node".
func checkVersions(theirs versions) error {
	switch {
	case theirs.newest() < wireVersion:
		return core.ErrTooOld
	case theirs.Oldest > wireVersion:
		return fmt.Errorf("no common protocol version: one node speaks %v, the other one %v: upgrade the older node",
			theirs, spoken)
	}
	return nil
}

// checkRelease returns core.ErrTooOld for a node of a release before 0.8, given what its hello or welcome says about
// majorities. Such a node would lose messages: its election asks only one member of the in-sync set, although a
// majority confirms a record, and its retention deletes the values of tables.
//
// It has the same version of the protocol, but says nothing about majorities. Release 0.8 says so in each report. Its
// welcome to a slave does only if it is bound, but it becomes that by the hello of this node, which comes first.
func checkRelease(theirs core.Majority) error {
	if theirs == 0 {
		return core.ErrTooOld
	}
	return nil
}

// decodeWelcome decodes a welcome. It returns an error if the other node is too old, or has chosen a version that this
// one does not speak.
func decodeWelcome(b []byte) (welcome, error) {
	chosen, err := decode[versions](kindWelcome, b)
	if err != nil {
		return welcome{}, err
	}
	if err := checkVersions(versions{Oldest: chosen.Oldest}); err != nil {
		return welcome{}, refusedHere(err)
	}
	w, err := decode[welcome](kindWelcome, b)
	if err != nil {
		return welcome{}, err
	}
	if err := checkRelease(w.majority()); err != nil {
		return welcome{}, refusedHere(err)
	}
	return w, nil
}
