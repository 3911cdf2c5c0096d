package replication

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// A node replicates with the release before it, which is 0.7. This file has what such a node needs, and recognizes the
// nodes that are too old. Those would ignore the archive and the records of deletions. So a node exchanges no log with
// them, and their reports do not count. They are recognized by
//
//   - a version of the protocol below wireVersion,
//   - a hello, or the welcome of a copy, without KnowsArchives.
//
// Release 0.6 sends the same hello and welcome as 0.7, and so cannot be refused.

// abilities are the flags in a hello without which release 0.7 takes a node for an old one.
type abilities struct {
	Clears        bool `json:"clears,omitempty"`
	Adopts        bool `json:"adopts,omitempty"`
	KnowsArchives bool `json:"knowsArchives,omitempty"`
}

var allAbilities = abilities{Clears: true, Adopts: true, KnowsArchives: true}

// speaksVersion1 reports whether the node that has greeted speaks version 1, which sends its hello without
// authentication.
func (l *link) speaksVersion1() (bool, error) {
	head, err := l.r.Peek(headSize)
	return err == nil && kind(head[12]) == kindHello, err
}

// noAnswer explains why a node has not answered the greeting. One of version 1 waits for a hello instead. It is not
// sent one to find out: a RocketMQ master would read those bytes as an acknowledgement.
func noAnswer(err error) error {
	return fmt.Errorf("no answer to the greeting: %w; the other node may require TLS, or be a RocketMQ broker, which "+
		"needs Options.Protocol = RocketMQ; if it speaks version 1, it is too old: %s", err, core.TooOldRemedy)
}

// isOfVersion4 reports whether a refusal is the answer of a node of version 4 to any hello of this one.
func (r *refusal) isOfVersion4() bool {
	return strings.HasSuffix(r.Reason, "of the protocol, this node version 4")
}

// oldPeerMemory is how long a node counts as too old after it has shown that.
const oldPeerMemory = time.Minute

// oldPeers remembers the names of the nodes that are too old. The welcome that only carries a report lacks
// KnowsArchives at release 0.7, too. Without this memory, a take-over would fence such a node, fail to copy from it,
// and begin again.
type oldPeers struct {
	limit int // of the names

	mu   sync.Mutex
	seen map[string]time.Time // guarded by mu
}

// check records what the hello of a node or its welcome to a copy has shown. It returns core.ErrTooOld or nil.
func (p *oldPeers) check(name string, knowsArchives bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.seen, name)
	if knowsArchives {
		return nil
	}
	maps.DeleteFunc(p.seen, func(_ string, at time.Time) bool { return time.Since(at) >= oldPeerMemory })
	if len(p.seen) < p.limit && len(name) <= maxName {
		p.seen[name] = time.Now()
	}
	return core.ErrTooOld
}

// has reports whether the node with a name has lately shown that it is too old.
func (p *oldPeers) has(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, ok := p.seen[name]
	return ok && time.Since(at) < oldPeerMemory
}

// errNoTables is the refusal of a node of release 0.7, whose retention would delete the values of tables.
var errNoTables = errors.New("the log has tables, which release 0.7 would delete: upgrade the node that runs it")

// isOfLastRelease reports whether a slave runs release 0.7.
func (p *peer) isOfLastRelease() bool {
	return p.protocol == Warmlog && core.Majority(p.majority.Load()) == core.Unaware
}

// admitTables implements parts.Master.AdmitTables. It knows the release of the slaves that have connected to this
// master. Any other one that runs release 0.7 is refused when it returns, before it gets a record.
func (m *master) admitTables() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	isOld := map[string]bool{}
	for name, last := range m.departures {
		isOld[name] = last.isOfLastRelease && clock()-last.at < int64(core.ForgetAfter)
	}
	for name, p := range m.peers {
		if !p.gone.Load() {
			isOld[name] = p.isOfLastRelease()
		}
	}
	maps.DeleteFunc(isOld, func(_ string, is bool) bool { return !is })
	if len(isOld) > 0 {
		const format = "the nodes %q run release 0.7, which would delete tables: upgrade or remove them first"
		return fmt.Errorf(format, slices.Sorted(maps.Keys(isOld)))
	}
	m.hasTables = true
	return nil
}
