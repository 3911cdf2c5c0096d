package groupstate

import (
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/node/lifecycle"
	"github.com/warmlog/warmlog/replication"
)

// Describe returns the state of a node with a status, without the names of its group. reword gets each text for the
// operator.
func Describe(n *lifecycle.Node, status replication.Status, reword func(string) string) *State {
	s := &State{
		Node: status.Name, Role: Role(status.Role), Epoch: status.Epoch, LogEnd: status.Written,
		Accepts: status.Accepts && status.Refusal == "", State: reword(status.State),
		Acks: status.Acks, RestoreAcks: status.RestoreAcks, Loss: reword(status.Loss),
		Slaves: slavesOf(n, status), Faults: []Problem{}, Conditions: []Problem{},
	}
	if link := status.Master; link != nil {
		s.Master = &Peer{Node: link.Name, HAAddress: link.Address, Connected: link.Connected, Behind: status.Behind}
		if n.Router().Follows() {
			s.Master.Address = n.Router().Master().ClientAddress
		}
	}
	for _, source := range n.Router().Sources() {
		s.Sources = append(s.Sources, source.Name)
	}
	for _, f := range status.Faults {
		s.Faults = append(s.Faults, Problem{Name: f.Name, Text: reword(f.String())})
	}
	stats := n.Store().Stats()
	if a := stats.Archive; a != nil {
		s.Archive = &Archive{
			Bucket: a.Bucket, Objects: a.Objects, Bytes: a.Bytes, LagBytes: a.LagBytes, LagSeconds: a.Lag.Seconds(),
		}
	}
	for _, c := range stats.Conditions {
		s.Conditions = append(s.Conditions, Problem{Name: c.Name, Text: reword(fmt.Sprintf("%s: %v", c.Name, c.Err))})
	}
	return s
}

// slavesOf returns the slaves of a master, including those that it only remembers.
func slavesOf(n *lifecycle.Node, status replication.Status) []Peer {
	addresses := map[string]string{}
	for _, info := range n.Router().Known() {
		addresses[info.Name] = info.ClientAddress
	}
	slaves := []Peer{}
	for _, s := range status.Slaves {
		if !s.Connected { // it may have lost its log since, or have followed another master
			s.Behind = nil
		}
		slaves = append(slaves, Peer{
			Node: s.Name, Address: addresses[s.Name], HAAddress: s.Address,
			Connected: s.Connected, InSync: new(IsInSync(status, s)), Behind: s.Behind,
		})
	}
	for _, name := range n.Replication().AbsentSlaves() {
		slaves = append(slaves, Peer{Node: name, Address: addresses[name], InSync: new(false)})
	}
	return slaves
}

// maxRocketMQGap is the lag in bytes up to which RocketMQ shows a slave as in sync: haMaxGapNotInSync.
const maxRocketMQGap = 256 << 20

// IsInSync reports whether a slave of a master keeps up.
func IsInSync(status replication.Status, slave replication.Slave) bool {
	if slave.Protocol == replication.RocketMQ.String() { // no append waits for it
		return slave.Connected && slave.Written != nil && status.Written-*slave.Written < maxRocketMQGap
	}
	return slave.Connected && slices.Contains(status.InSync, slave.Name)
}
