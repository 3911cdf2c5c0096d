package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/groupstate"
)

// haStatus is the answer to GET_BROKER_HA_STATUS. A broker of RocketMQ sends no Own.
type haStatus struct {
	Own      *groupstate.State `json:"warmlog"`
	IsMaster bool              `json:"master"`
	Link     struct {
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
func (a *app) noteSlave(c target) {
	if c.isAtSlave() {
		a.note("the " + c.kind() + " is a slave, which can lack the latest changes at its master")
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
	if err == nil && s.Own == nil {
		err = fmt.Errorf("the server at %s is no broker of warmlog, or too old for this tool: use mqadmin", c.address)
	}
	return s.Own, err
}
