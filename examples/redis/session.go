package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/warmlog/warmlog/node"
)

const (
	version     = "7.0.0" // the release of Redis whose replies this server gives
	acksSetting = "min-replicas-to-write"
)

// administer executes the commands that clients send when they connect, and those of the operator.
func (c *client) administer(given string) {
	name, a, at := strings.ToUpper(given), &c.args, len(c.out)
	switch {
	case name == "HELLO":
		c.hello()
	case name == "PING" && len(*a) == 0:
		c.status("PONG")
	case name == "PING", name == "ECHO":
		c.texts(a.text())
		a.end()
	case name == "SELECT":
		require(a.has("0"), "ERR DB index is out of range: only 0 exists")
		c.status("OK")
	case name == "CLIENT" && (a.has("SETINFO") || a.has("SETNAME")):
		c.status("OK")
	case name == "COMMAND":
		c.array(0)
	case name == "INFO":
		const lines = "redis_version:%s\r\nloading:0\r\nrole:%s\r\nblocked_clients:%d\r\n"
		c.texts(fmt.Sprintf(lines, version, c.role(), c.blocked.Load()))
	case name == "CONFIG" && a.has("GET"):
		acks := strconv.Itoa(c.node.Replication().Acks())
		all := map[string]string{"save": "", "appendonly": "yes", acksSetting: acks}
		setting, found := strings.ToLower(a.text()), int64(0)
		if value, isKnown := all[setting]; isKnown {
			c.texts(setting, value)
			found++
		}
		c.enclose(at, '%', found)
	case name == "CONFIG" && a.has("SET") && a.has(acksSetting):
		acks, change := int(a.number(acksSetting, 0)), c.node.SetAcks
		a.end()
		if acks <= c.node.Replication().Acks() { // the reason is a lost slave, so the number returns with it
			change = c.node.LowerAcks
		}
		check(change(c.ctx, acks))
		c.status("OK")
	case name == "REPLICAOF" && a.has("NO") && a.has("ONE"):
		force := a.has("FORCE")
		a.end()
		check(c.node.Promote(c.ctx, force))
		c.status("OK")
	case name == "QUIT", name == "POST", name == "HOST:": // a web page can send HTTP to the loopback interface
		c.status("OK")
		c.hangUp()
	default:
		check(fmt.Errorf("unknown command '%.32s', or an unsupported form of it: this server has only streams", given))
	}
}

// HELLO [protocol [SETNAME name]]
func (c *client) hello() {
	protocol := int64(2)
	if len(c.args) > 0 {
		protocol = c.args.amount("the protocol")
	} else if c.isRESP3 {
		protocol = 3
	}
	require(protocol == 2 || protocol == 3, "NOPROTO unsupported protocol version")
	require(!c.args.has("AUTH"), "ERR this server has no authentication: connect without a password")
	c.isRESP3 = protocol == 3
	c.enclose(len(c.out), '%', 5)
	c.texts("server", "redis", "version", version, "mode", "standalone", "role", c.role())
	c.number("proto", protocol)
}

func (c *client) role() string {
	if c.node.Status().Role == node.Slave {
		return "slave"
	}
	return "master"
}
