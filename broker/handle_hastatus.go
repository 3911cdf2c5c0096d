package broker

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/advice"
	"github.com/warmlog/warmlog/internal/broker/groupstate"
	"github.com/warmlog/warmlog/replication"
)

// haInfo is the state of replication for mqadmin. It has no rates of transfer, which mqadmin then shows as 0. Source:
// HARuntimeInfo.
type haInfo struct {
	IsMaster     bool         `json:"master"`
	End          int64        `json:"masterCommitLogMaxOffset"`
	InSyncSlaves int          `json:"inSyncSlaveNums"`
	Slaves       []haSlave    `json:"haConnectionInfo"`
	Link         haMasterLink `json:"haClientRuntimeInfo"`
	// Own is for the command status. RocketMQ's tools ignore it.
	Own *groupstate.State `json:"warmlog"`
}

// haSlave is a connected slave, as its master knows it.
type haSlave struct {
	Address string `json:"addr"`
	Written int64  `json:"slaveAckOffset"`
	Next    int64  `json:"transferFromWhere"`
	Behind  int64  `json:"diff"`
	InSync  bool   `json:"inSync"`
}

// haMasterLink is the connection of a slave.
type haMasterLink struct {
	Address   string `json:"masterAddr"`
	Connected bool   `json:"activated"`
	End       int64  `json:"maxOffset"`
	LastRead  int64  `json:"lastReadTimestamp"`
	LastWrite int64  `json:"lastWriteTimestamp"`
}

// maxRocketMQGap is the lag in bytes up to which RocketMQ shows a slave as in sync: haMaxGapNotInSync.
const maxRocketMQGap = 256 << 20

// haStatus handles GET_BROKER_HA_STATUS.
func (b *Broker) haStatus(_ *remoting.Request, answer *remoting.Command) (err error) {
	status := b.replication.Status()
	info := haInfoOf(status)
	info.Own = b.groupState(status)
	answer.Body, err = json.Marshal(info)
	return err
}

func haInfoOf(status replication.Status) haInfo {
	info := haInfo{Slaves: []haSlave{}} // mqadmin fails for null
	if link := status.Master; link != nil {
		heard := max(link.Heard.UnixMilli(), 0) // a slave acknowledges what it reads
		info.Link = haMasterLink{link.Address, link.Connected, status.Written, heard, heard}
		return info
	}
	info.IsMaster, info.End = true, status.Written
	for _, slave := range status.Slaves {
		if !slave.Connected {
			continue
		}
		one := haSlave{Address: slave.Address, Behind: status.Written}
		if slave.Written != nil {
			one.Written, one.Next, one.Behind = *slave.Written, *slave.Written, max(status.Written-*slave.Written, 0)
		}
		if one.InSync = isInSync(status, slave); one.InSync {
			info.InSyncSlaves++
		}
		info.Slaves = append(info.Slaves, one)
	}
	return info
}

// isInSync reports whether a slave of a master keeps up.
func isInSync(status replication.Status, slave replication.Slave) bool {
	if slave.Protocol == replication.RocketMQ.String() { // no append waits for it
		return slave.Connected && slave.Written != nil && status.Written-*slave.Written < maxRocketMQGap
	}
	return slave.Connected && slices.Contains(status.InSync, slave.Name)
}

// groupState returns the state of the group, with texts for an operator.
func (b *Broker) groupState(status replication.Status) *groupstate.State {
	s := &groupstate.State{
		Cluster: b.o.Cluster, Broker: b.o.Name, Node: status.Name, Role: groupstate.Role(status.Role),
		Epoch: status.Epoch, LogEnd: status.Written, Accepts: status.Accepts, State: status.State,
		Acks: status.Acks, RestoreAcks: status.RestoreAcks, Loss: advice.ForBroker(status.Loss),
		Slaves: b.slavesOf(status), Faults: []groupstate.Problem{}, Conditions: []groupstate.Problem{},
	}
	s.Accepts = s.Accepts && status.Refusal == ""
	s.State = advice.ForBroker(s.State)
	if link := status.Master; link != nil {
		s.Master = &groupstate.Peer{
			Node: link.Name, HAAddress: link.Address, Connected: link.Connected, Behind: status.Behind,
		}
		if b.router.Follows() {
			s.Master.Address = b.router.Master().ClientAddress
		}
	}
	for _, source := range b.router.Sources() {
		s.Sources = append(s.Sources, source.Name)
	}
	for _, f := range b.Faults() {
		s.Faults = append(s.Faults, groupstate.Problem{Name: f.Name, Text: advice.ForBroker(f.String())})
	}
	stats := b.store.Stats()
	if a := stats.Archive; a != nil {
		s.Archive = &groupstate.Archive{
			Bucket: a.Bucket, Objects: a.Objects, Bytes: a.Bytes, LagBytes: a.LagBytes, LagSeconds: a.Lag.Seconds(),
		}
	}
	for _, c := range stats.Conditions {
		text := advice.ForBroker(fmt.Sprintf("%s: %v", c.Name, c.Err))
		s.Conditions = append(s.Conditions, groupstate.Problem{Name: c.Name, Text: text})
	}
	return s
}

// slavesOf returns the slaves of a master, including those that it only remembers.
func (b *Broker) slavesOf(status replication.Status) []groupstate.Peer {
	addresses := map[string]string{}
	for _, info := range b.router.Known() {
		addresses[info.Name] = info.ClientAddress
	}
	slaves := []groupstate.Peer{}
	for _, s := range status.Slaves {
		if !s.Connected { // it may have lost its log since, or have followed another master
			s.Behind = nil
		}
		slaves = append(slaves, groupstate.Peer{
			Node: s.Name, Address: addresses[s.Name], HAAddress: s.Address,
			Connected: s.Connected, InSync: new(isInSync(status, s)), Behind: s.Behind,
		})
	}
	for _, name := range b.replication.AbsentSlaves() {
		slaves = append(slaves, groupstate.Peer{Node: name, Address: addresses[name], InSync: new(false)})
	}
	return slaves
}
