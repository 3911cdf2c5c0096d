package broker

import (
	"encoding/json"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/advice"
	"github.com/warmlog/warmlog/internal/node/groupstate"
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
		if one.InSync = groupstate.IsInSync(status, slave); one.InSync {
			info.InSyncSlaves++
		}
		info.Slaves = append(info.Slaves, one)
	}
	return info
}

// groupState returns the state of the group, with texts for an operator.
func (b *Broker) groupState(status replication.Status) *groupstate.State {
	status.Faults = b.Faults()
	s := groupstate.Describe(b.node, status, advice.ForBroker)
	s.Cluster, s.Broker = b.o.Cluster, b.o.Name
	return s
}
