package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/internal/broker/groupstate"
)

// haStatus is the answer to GET_BROKER_HA_STATUS. Release 0.4 and RocketMQ send only RocketMQ's members.
type haStatus struct {
	Own      *groupstate.State `json:"warmlog"`
	IsMaster bool              `json:"master"`
	Slaves   []struct {
		Address string `json:"addr"`
		Behind  int64  `json:"diff"`
		InSync  bool   `json:"inSync"`
	} `json:"haConnectionInfo"`
	Link struct {
		Address   string `json:"masterAddr"`
		Connected bool   `json:"activated"`
	} `json:"haClientRuntimeInfo"`
}

func (c *client) parseHAStatus(answer *remoting.Command) (s haStatus, err error) {
	if err := c.refusalOf(answer); err != nil {
		return s, err
	}
	err = json.Unmarshal(answer.Body, &s)
	return s, c.malformed(err)
}

// isAtSlave reports whether the broker is known to be a slave. A user may lack the permission to ask.
func (c *client) isAtSlave() bool {
	s, err := c.parseHAStatus(c.greeting)
	return err == nil && !s.IsMaster
}

// noteSlave remarks that the topics, groups or users in a list are those of a slave.
func (a *app) noteSlave(c *client) {
	if c.isAtSlave() {
		a.note("the broker is a slave, which can lack the latest changes at its master")
	}
}

// lacksMaster reports whether the broker is known to be a slave that follows no master.
func (c *client) lacksMaster() bool {
	s, err := c.parseHAStatus(c.greeting)
	if err != nil || s.IsMaster {
		return false
	}
	return !s.Link.Connected || s.Own != nil && !strings.HasPrefix(s.Own.State, "follows")
}

// referToMaster returns the error of a command that only a master carries out.
func (c *client) referToMaster() error {
	text := "the broker at " + c.address + " is a slave: run the command at its master"
	if s, _ := c.parseHAStatus(c.greeting); s.Own != nil && s.Own.Master != nil && s.Own.Master.Address != "" {
		text += ", " + s.Own.Master.Address
	}
	return errors.New(text)
}

// state returns the present state of the group. It fails at a broker of RocketMQ, which would take the requests for a
// promotion and for the number of slaves as other changes of its settings.
func (c *client) state() (*groupstate.State, error) {
	answer, err := c.ask(newRequest(remoting.GetBrokerHAStatus, nil))
	if err != nil {
		return nil, err
	}
	s, err := c.parseHAStatus(answer)
	if err != nil || s.Own != nil {
		return s.Own, err
	}
	return c.stateOfRelease04(&s)
}

// isOfRelease04 reports whether a state is that of a broker which does not report all of it.
func isOfRelease04(s *groupstate.State) bool { return s.Conditions == nil }

// stateOfRelease04 completes RocketMQ's members with the figures and the settings of the broker.
func (c *client) stateOfRelease04(ha *haStatus) (*groupstate.State, error) {
	figures, err := c.figures()
	if err != nil {
		return nil, err
	}
	if figures["brokerVersionDesc"] != "warmlog" {
		return nil, fmt.Errorf("the server at %s is no broker of warmlog: use mqadmin for RocketMQ", c.address)
	}
	answer, err := c.ask(newRequest(remoting.GetBrokerConfig, nil))
	if err != nil {
		return nil, err
	}
	settings, err := config.Parse(answer.Body)
	if err != nil {
		return nil, c.malformed(err)
	}
	s := &groupstate.State{
		Cluster: settings.Get("brokerClusterName"), Broker: settings.Get("brokerName"), Role: groupstate.Master,
		Accepts: figures["acceptsMessages"] != "false", State: cmp.Or(figures["replicationState"], "accepts messages"),
		Loss: figures["promotionLoss"], Slaves: []groupstate.Peer{}, Faults: []groupstate.Problem{},
	}
	_, err = fmt.Sscan(figures["logEpoch"]+" "+figures["commitLogMaxOffset"]+" "+settings.Get("inSyncReplicas"),
		&s.Epoch, &s.LogEnd, &s.Acks)
	if err != nil {
		return nil, c.malformed(fmt.Errorf("logEpoch, commitLogMaxOffset or inSyncReplicas: %w", err))
	}
	s.Acks-- // RocketMQ counts the master
	if !ha.IsMaster {
		s.Role, s.Master = groupstate.Slave, &groupstate.Peer{HAAddress: ha.Link.Address, Connected: ha.Link.Connected}
	}
	for _, slave := range ha.Slaves {
		s.Slaves = append(s.Slaves,
			groupstate.Peer{HAAddress: slave.Address, Connected: true, InSync: &slave.InSync, Behind: &slave.Behind})
	}
	for i := 1; figures[fmt.Sprint("fault", i)] != ""; i++ {
		text := figures[fmt.Sprint("fault", i)]
		name, _, _ := strings.Cut(text, " ")
		s.Faults = append(s.Faults, groupstate.Problem{Name: strings.TrimSuffix(name, ":"), Text: text})
	}
	return s, nil
}

// figures returns the table of GET_BROKER_RUNTIME_INFO.
func (c *client) figures() (map[string]string, error) {
	answer, err := c.ask(newRequest(remoting.GetBrokerRuntimeInfo, nil))
	if err != nil {
		return nil, err
	}
	var info struct{ Table map[string]string }
	err = json.Unmarshal(answer.Body, &info)
	return info.Table, c.malformed(err)
}
