package naming

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fault"
)

// Fields of GET_BROKER_MEMBER_GROUP that RocketMQ lacks, and ignores.
const (
	fieldAddress = "brokerAddr" // of the request: the broker that asks
	fieldPeers   = "peerAddrs"  // of the request: see RegistrarOptions.Peers; separated by semicolons
	fieldRival   = "rivalAddr"  // of the answer to a registered broker: see claims.rival; may be empty
)

// Limits of the memory for one name.
const (
	maxClaims    = 16
	maxPeerBytes = 1 << 10
)

// claim is the last registration of a broker that is still connected. The table has only one broker for each id, but a
// claim also stays if its broker was replaced or ignored there.
type claim struct {
	address string
	id      int64
	conn    *remoting.Conn
	peers   []string  // the other brokers of its group
	since   time.Time // when it has first registered with this id
	seen    time.Time // its last request
}

// claims are those of the brokers with one name.
type claims []*claim

func (all claims) of(address string) *claim {
	if i := slices.IndexFunc(all, func(c *claim) bool { return c.address == address }); i >= 0 {
		return all[i]
	}
	return nil
}

// rival returns the address of a broker of another group that has the id of a claim at the same time, or an empty
// string. A predecessor that has crashed sends no request after its successor has registered. A master that was
// replaced while it was cut off does, but it is a peer of the new one.
func (all claims) rival(c *claim) string {
	for _, other := range all {
		overlaps := other != c && other.id == c.id && other.seen.After(c.since)
		if overlaps && !slices.Contains(c.peers, other.address) && !slices.Contains(other.peers, c.address) {
			return other.address
		}
	}
	return ""
}

// conflictError describes two brokers with one name and id. The order of the addresses does not change its text.
func conflictError(name string, id int64, one, other string) error {
	return fmt.Errorf("the brokers at %s and %s both register as %q with the id %d, so clients reach either: "+
		"give each group a broker name of its own, and each broker of a group its own id",
		min(one, other), max(one, other), name, id)
}

// claimLocked records a registration that came on a connection.
func (s *Server) claimLocked(r *Registration, conn *remoting.Conn, now time.Time) {
	all := s.claims[r.Name]
	c := all.of(r.Address)
	if c == nil {
		if len(all) >= maxClaims {
			return
		}
		c = &claim{address: r.Address, id: r.ID, since: now}
		s.claims[r.Name] = append(all, c)
	}
	if c.id != r.ID {
		c.id, c.since = r.ID, now
	}
	c.conn, c.seen = conn, now
}

// confirmClaim handles the fields of a broker that asks for the members of its group.
func (s *Server) confirmClaim(r *remoting.Request, answer *remoting.Command) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.claims[field(r, "brokerName")]
	c := all.of(field(r, fieldAddress))
	if c == nil || c.conn != r.Conn() { // the request needs no permission, unlike the registration
		return
	}
	peers := field(r, fieldPeers)
	c.seen, c.peers = time.Now(), strings.Split(strings.Clone(peers[:min(len(peers), maxPeerBytes)]), ";")
	answer.Fields.Set(fieldRival, all.rival(c))
}

// dropClaimsLocked removes the claims that match.
func (s *Server) dropClaimsLocked(match func(name string, c *claim) bool) {
	for name, all := range s.claims {
		if all = slices.DeleteFunc(all, func(c *claim) bool { return match(name, c) }); len(all) > 0 {
			s.claims[name] = all
		} else {
			delete(s.claims, name)
		}
	}
}

// reportConflicts logs the names and ids that two brokers have for some time, even if these are RocketMQ's.
func (s *Server) reportConflicts(now time.Time) {
	conflicts := map[string]error{}
	s.mu.Lock()
	s.dropClaimsLocked(func(name string, c *claim) bool {
		return now.Sub(c.seen) > fault.Memory || !s.Table.has(name)
	})
	for name, all := range s.claims {
		for _, c := range all {
			if rival := all.rival(c); rival != "" && c.seen.After(all.of(rival).since) {
				conflicts[name+"/"+strconv.FormatInt(c.id, 10)] = conflictError(name, c.id, c.address, rival)
			}
		}
	}
	s.mu.Unlock()
	s.faults.Replace(fault.NameConflict, conflicts)
}
