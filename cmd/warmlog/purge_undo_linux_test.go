package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The tests of this file take the steps of docs/backup.md#undoing-a-trim-or-deletion.

var purges = map[string]string{"trim": "trim --topic Orders --all-queues --all", "deletion": "topics delete Orders"}

// awaitOrders waits until a store has exactly these bodies in the topic, the first of them at a queue offset.
func awaitOrders(t *testing.T, dir string, first int64, want ...string) {
	t.Helper()
	type order struct {
		Body        string
		QueueOffset int64
	}
	waitfor.State(t, "the messages "+strings.Join(want, ", "), func() (string, bool) {
		out, errOut, _ := tool(t, "cat", dir, "--topic", "Orders", "--text")
		got := lines[order](t, out)
		isSame := func(o order, body string) bool { return o.Body == body }
		return out + errOut, slices.EqualFunc(got, want, isSame) && (len(got) == 0 || got[0].QueueOffset == first)
	})
}

// sendCopies sends the messages that cat selects from the topic of a store to a broker.
func sendCopies(t *testing.T, dir string, to *machine, flags ...string) {
	t.Helper()
	copies := good(t, append([]string{"cat", dir, "--topic", "Orders", "--body"}, flags...)...)
	if _, errOut, code := toolWith(t, copies, at(to.listen, "send --json")...); code != exitGood {
		t.Fatalf("send: exit %d, %s", code, errOut)
	}
}

// startStaticPair starts a master and a slave, and returns when the master accepts messages.
func startStaticPair(t *testing.T, master, slave *machine) {
	t.Helper()
	master.serve(t, "--in-sync=1", "--replica", slave.ha)
	slave.serve(t, "--in-sync=1", "--replica", master.ha, "--master-ha", master.ha)
	awaitStatus(t, servingJSON{Address: master.listen}, `state +accepts messages`)
}

func TestPurgedMessagesAreSentAgainFromABackup(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	for name, next := range map[string]int64{"trim": 3, "deletion": 0} {
		t.Run(name, func(t *testing.T) {
			master, slave, backup := newMachine(t, 0), newMachine(t, 1), t.TempDir()
			startStaticPair(t, master, slave)
			for _, body := range []string{"a", "b", "c"} {
				good(t, at(master.listen, "send --topic Orders --body "+body)...)
			}
			good(t, "backup", master.dir, backup)
			good(t, at(master.listen, purges[name])...)
			awaitOrders(t, slave.dir, 0)

			if name == "deletion" {
				good(t, at(master.listen, "topics create Orders")...)
			}
			sendCopies(t, backup, master, "--queue", "0", "--max", "2")
			awaitOrders(t, slave.dir, next, "a", "b")
		})
	}
}

// setBack stops the brokers, and gives the first one the backup and the others empty directories.
func setBack(t *testing.T, backup string, machines ...*machine) {
	t.Helper()
	for _, m := range slices.Backward(machines) {
		m.stop()
		storetest.Must(t, os.Rename(m.dir, m.dir+".old"))
	}
	storetest.Must(t, os.CopyFS(machines[0].dir, os.DirFS(backup)))
}

func TestStaticGroupIsSetBackBeforeAPurge(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	for name, purge := range purges {
		t.Run(name, func(t *testing.T) {
			master, slave, backup := newMachine(t, 0), newMachine(t, 1), t.TempDir()
			startStaticPair(t, master, slave)
			good(t, at(master.listen, "send --topic Orders --body a")...)
			conn := dial(t, master.listen)
			call(t, conn, remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`)
			good(t, at(master.listen, "reset --group billing --topic Orders --to 0")...)
			good(t, "backup", master.dir, backup)
			good(t, at(master.listen, purge)...)
			good(t, at(master.listen, "send --topic Orders --body later")...)

			setBack(t, backup, master, slave)
			startStaticPair(t, master, slave)
			awaitOrders(t, slave.dir, 0, "a")
			sendCopies(t, master.dir+".old", master)
			awaitOrders(t, slave.dir, 0, "a", "later")
			lags := lines[lagJSON](t, good(t, at(master.listen, "lags --json --topic Orders")...))
			if lags[0].Lag != 2 {
				t.Errorf("the lags %+v", lags)
			}
		})
	}
}

func TestRestoreOfTheMasterAloneRepeatsThePurge(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	master, slave, backup := newMachine(t, 0), newMachine(t, 1), t.TempDir()
	startStaticPair(t, master, slave)
	good(t, at(master.listen, "send --topic Orders --body a")...)
	good(t, "backup", master.dir, backup)
	good(t, at(master.listen, purges["trim"])...)
	slave.stop()
	setBack(t, backup, master)
	startStaticPair(t, master, slave)
	awaitOrders(t, master.dir, 0)
}

func TestVotingGroupIsSetBackBeforeAPurge(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	g := newVotingGroup(t, 1, 2, 0)
	g.begin()
	master, backup := g.awaitMaster(2), t.TempDir()
	slave, arbiter := g.otherBroker(master), g.machines[2]
	good(t, "backup", master.dir, backup)
	good(t, at(master.listen, purges["deletion"])...)

	setBack(t, backup, master, slave, arbiter)
	for _, m := range g.machines {
		g.start(m)
	}
	g.promoteByForce(master)
	g.awaitMaster(2)
	awaitOrders(t, slave.dir, 0, g.sent...)
}
