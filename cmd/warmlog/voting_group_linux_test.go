package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// machine runs a broker or an arbiter, and keeps its directory and addresses across restarts.
type machine struct {
	*process
	id                int // of its broker; 0: it runs an arbiter
	dir               string
	listen, ha, voter string
}

func newMachine(t *testing.T, id int) *machine {
	return &machine{
		id: id, dir: t.TempDir() + "/new", listen: testport.BrokerAddress(t), ha: testport.Address(t),
		voter: testport.Address(t),
	}
}

// serve starts the broker in any mode.
func (m *machine) serve(t *testing.T, flags ...string) {
	t.Helper()
	m.process = start(t, append([]string{
		"serve", "--json", "--segment-size=1m", "--name-service=", "--dead-after=2s",
		"--dir", m.dir, "--listen", m.listen, "--ha", m.ha, "--broker-id", strconv.Itoa(m.id),
	}, flags...)...)
	m.line()
}

// votingGroup is a broker group whose machines have a voter each.
type votingGroup struct {
	t        *testing.T
	machines []*machine // that --lease lists
	security []string   // flags of all commands
	flags    []string   // of the brokers
	sent     []string   // the bodies of the acknowledged messages
}

// newVotingGroup returns a group with a machine for each broker id. None of them runs.
func newVotingGroup(t *testing.T, ids ...int) *votingGroup {
	g := &votingGroup{t: t, flags: []string{"--lease-ttl=2s"}}
	for _, id := range ids {
		g.machines = append(g.machines, newMachine(t, id))
	}
	return g
}

// lease returns the flags by which a command reaches the voters.
func (g *votingGroup) lease() []string {
	var addresses []string
	for _, m := range g.machines {
		addresses = append(addresses, m.voter)
	}
	return append([]string{"--lease", raftScheme + strings.Join(addresses, ",")}, g.security...)
}

// commandLine returns the arguments of a command that reaches the voters.
func (g *votingGroup) commandLine(line string) []string {
	return append(strings.Fields(line), g.lease()...)
}

// start starts the process of a machine.
func (g *votingGroup) start(m *machine, flags ...string) {
	g.t.Helper()
	if m.id > 0 {
		m.serve(g.t, slices.Concat(g.lease(), []string{"--voter", m.voter}, g.flags, flags)...)
		return
	}
	m.process = start(g.t, append(g.commandLine("arbiter --json"), "--dir", m.dir, "--voter", m.voter)...)
	if got := lines[arbiterJSON](g.t, m.line())[0]; got != (arbiterJSON{defaultCluster, m.voter, ""}) {
		g.t.Errorf("the arbiter prints %+v", got)
	}
}

// begin starts a new group, and sends a message when all its brokers are in sync.
func (g *votingGroup) begin() {
	g.t.Helper()
	brokers := 0
	for i, m := range g.machines {
		g.start(m, fmt.Sprint("--init=", i == 0))
		brokers += min(m.id, 1)
	}
	g.send(g.awaitMaster(brokers))
}

// awaitMaster returns the master once the in-sync set has a size.
func (g *votingGroup) awaitMaster(inSync int) *machine {
	g.t.Helper()
	return g.awaitMasterOf(g.lease(), inSync)
}

// awaitMasterOf is awaitMaster with the flags of any lease.
func (g *votingGroup) awaitMasterOf(lease []string, inSync int) (master *machine) {
	g.t.Helper()
	waitfor.State(g.t, fmt.Sprint("a master and an in-sync set of ", inSync), func() (string, bool) {
		out, errOut, code := tool(g.t, append([]string{"cluster", "--json"}, lease...)...)
		if code != exitGood {
			return errOut, false
		}
		c := lines[clusterJSON](g.t, out)[0]
		for _, master = range g.machines {
			if c.Leader != nil && c.Leader.Address == master.ha {
				return out, len(c.InSync) == inSync && master.ProcessState == nil
			}
		}
		return out, false
	})
	return master
}

// awaitMembers returns once the voters of some machines are the members, and answer.
func (g *votingGroup) awaitMembers(machines ...*machine) (byAddress map[string]voterJSON) {
	g.t.Helper()
	waitfor.State(g.t, fmt.Sprint(len(machines), " members that answer"), func() (string, bool) {
		out, errOut, _ := tool(g.t, g.commandLine("voters --json")...)
		members := slices.DeleteFunc(lines[voterJSON](g.t, out), func(v voterJSON) bool { return !v.Votes })
		byAddress = map[string]voterJSON{}
		for _, v := range members {
			byAddress[v.Address] = v
		}
		isMissing := func(m *machine) bool { return !byAddress[m.voter].Answers }
		return out + errOut, len(members) == len(machines) && !slices.ContainsFunc(machines, isMissing)
	})
	return byAddress
}

// change runs a subcommand of voters, which must succeed.
func (g *votingGroup) change(line string) {
	g.t.Helper()
	if out, errOut, code := tool(g.t, g.commandLine("voters "+line)...); code != exitGood {
		g.t.Fatalf("voters %s: exit %d, %s%s", line, code, out, errOut)
	}
}

// send repeats a new message at a broker until it is acknowledged. A slave with a lease forwards it.
func (g *votingGroup) send(to *machine) {
	g.t.Helper()
	body := fmt.Sprint("message-", len(g.sent))
	conn := dial(g.t, to.listen)
	waitfor.Success(g.t, "the acknowledgement of "+body, func() error {
		ctx, cancel := context.WithTimeout(g.t.Context(), time.Minute)
		defer cancel()
		return brokertest.Err(conn.Call(ctx, brokertest.Send("Orders", 0, body)))
	})
	g.sent = append(g.sent, body)
}

// wantMessages sends one more message, and waits until some brokers have all acknowledged ones.
func (g *votingGroup) wantMessages(brokers ...*machine) {
	g.t.Helper()
	g.send(brokers[0])
	for _, m := range brokers {
		waitfor.State(g.t, fmt.Sprint("all messages at broker ", m.id), func() (string, bool) {
			out, errOut, _ := tool(g.t, "cat", m.dir, "--topic", "Orders", "--text")
			isLost := func(body string) bool { return !strings.Contains(out, strconv.Quote(body)) }
			return out + errOut, !slices.ContainsFunc(g.sent, isLost)
		})
	}
}

// otherBroker returns a broker of the group that is not m.
func (g *votingGroup) otherBroker(m *machine) *machine {
	return g.machines[slices.IndexFunc(g.machines, func(other *machine) bool { return other != m && other.id > 0 })]
}
