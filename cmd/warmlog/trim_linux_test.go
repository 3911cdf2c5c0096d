package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestTrimNeedsTheLoneBrokerStopped(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fillTopic(t, dir, "orders", 3)
	broker, _ := startBroker(t, "--dir", dir)
	wantTrimRefused(t, exitFailed, "set --wait", dir, "--topic", "orders", "--below", "2")
	wantTrimRefused(t, exitFailed, `run "warmlog trim --broker HOST:PORT --topic 'a|b' --all-queues --all"`,
		dir, "--topic", "a|b", "--all-queues", "--all")
	wantText(t, good(t, "trim", dir, "--topic", "orders", "--below", "2", "--dry-run"),
		"would trim 2 messages: orders/0 would have the offsets 2 to 3\n")
	broker.stop()
	good(t, "trim", dir, "--topic", "orders", "--below", "2")
	broker, _ = startBroker(t, "--dir", dir)
	broker.stop()
	if n := strings.Count(good(t, "cat", dir, "--topic", "orders"), "\n"); n != 1 {
		t.Errorf("cat prints %d messages", n)
	}
}

func TestTrimSelectsAtARunningBroker(t *testing.T) {
	t.Parallel()
	for flags, want := range selections {
		t.Run(flags, func(t *testing.T) {
			dir := datedStore(t)
			_, address := startBroker(t, "--dir", dir, "--retention", "0")
			testSelection(t, dir, flags, want, at(address, "")...)
		})
	}
}

func TestTrimAtABrokerNeedsItsAdministrator(t *testing.T) {
	t.Parallel()
	dir, files, others := t.TempDir(), certificates(t), certificates(t)
	fillTopic(t, dir, "orders", 150)
	admin, wrong := filepath.Join(t.TempDir(), "admin"), filepath.Join(t.TempDir(), "wrong")
	storetest.Must(t, os.WriteFile(admin, []byte("root:open sesame\n"), 0o600))
	storetest.Must(t, os.WriteFile(wrong, []byte("root:mistyped\n"), 0o600))
	broker, address := startBroker(t, "--dir", dir, "--admin-file", admin,
		"--require-tls", "--listen-cert", files[1], "--listen-key", files[3])
	with := func(more ...string) []string {
		return append(at(address, "--topic orders --queue 0 --all"), more...)
	}
	wantTrimRefused(t, exitFailed, "set --admin-file", with()...)
	wantTrimRefused(t, exitFailed, "signature", with("--admin-file", wrong)...)
	wantTrimRefused(t, exitFailed, "certificate", with("--admin-file", admin, "--tls-ca", others[5])...)
	wantText(t, good(t, append([]string{"trim"}, with("--admin-file", admin, "--tls-ca", files[5])...)...),
		"trimmed 150 messages: orders/0 has the offsets 150 to 150\ndeleted 2 segments\n")
	broker.reports(`"user":"root","topic":"orders","selection":"all messages of queue 0","queues":1,"messages":150`)
}

func TestTrimWithASlave(t *testing.T) {
	t.Parallel()
	dirs := []string{t.TempDir(), t.TempDir()}
	master, atMaster := serveMember(t, dirs[0])
	slave, atSlave := serveMember(t, dirs[1], "--broker-id", "1", "--master-ha", atMaster.HA)
	conn := dial(t, atMaster.Address)
	awaitSend := func(topic string, queue int, code int32) {
		waitfor.Equal(t, "the code of a send", code, func() int32 {
			return brokertest.Ask(t, conn, brokertest.Send(topic, queue, "x", "d", 2)).Code
		})
	}
	for i := range 6 {
		awaitSend("orders", i%2, remoting.Success)
	}
	below := func(broker servingJSON, offset string) []string {
		return at(broker.Address, "trim --topic orders --all-queues --below "+offset)
	}
	waitfor.Text(t, "the answer of the master", "2 messages in 2 queues", func() string {
		out, errOut, _ := tool(t, append(below(atSlave, "1"), "--dry-run")...)
		return out + errOut
	})

	slave.stop()
	awaitSend("probe", 0, remoting.ServiceNotAvailable)
	wantTrimRefused(t, exitFailed, "too few slaves", below(atMaster, "1")[1:]...)
	wantTrimRefused(t, exitFailed, "2 of 2 queues not trimmed", below(atMaster, "1")[1:]...)
	master.reports("a trim is incomplete")

	_, atSlave = serveMember(t, dirs[1], "--broker-id", "1", "--master-ha", atMaster.HA)
	waitfor.Text(t, "a trim", "orders/1 has the offsets 2 to 3", func() string {
		out, errOut, _ := tool(t, below(atMaster, "2")...)
		return out + errOut
	})
	master.kill()
	good(t, at(atSlave.Address, "promote --force")...)
	serveMember(t, t.TempDir(), "--broker-id", "2", "--master-ha", atSlave.HA)
	conn = dial(t, atSlave.Address)
	awaitSend("probe", 0, remoting.Success) // the new master hides its last records until a slave has them
	if out := good(t, below(atSlave, "2")...); !strings.Contains(out, "trimmed 0 messages in 2 queues") {
		t.Errorf("the fail-over has lost the trim: %s", out)
	}
}

func TestTrimFailsAtAServerWithoutTheRequest(t *testing.T) {
	address := serveWith(t, nil) // answers each request with NotSupported
	wantTrimRefused(t, exitFailed, "cannot trim", at(address, "--topic orders --below 1")...)
}
