package main

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
)

func TestGiveUpSaysWhatIsLostAndNeedsForce(t *testing.T) {
	t.Parallel()
	_, first := serveMember(t, t.TempDir(), "--retention-bytes", "1MiB")
	slave, second := serveMember(t, t.TempDir(), "--broker-id", "1", "--master-ha", first.HA)
	awaitStatus(t, first, `accepts messages`)
	conn := dial(t, first.Address)
	for range 30 {
		brokertest.Succeed(t, conn, brokertest.Send("orders", 0, strings.Repeat("x", 100<<10), "d", 1))
	}
	call(t, conn, remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`)
	brokertest.Succeed(t, conn, brokertest.Commit("billing", "orders", 0, 3))
	call(t, conn, remoting.DeleteExpiredCommitLog, "")
	awaitStatus(t, first, `\nsource +broker-1\n`)
	wantRefused(t, exitFailed, "is connected", at(first.Address, "give-up broker-1 --force")...)
	wantRefused(t, exitFailed, `the sources are: "broker-1"`, at(first.Address, "give-up broker-2")...)
	awaitStatus(t, second, first.Address)
	wantRefused(t, exitFailed, "is connected", at(second.Address, "give-up broker-1 --force")...)

	slave.kill()
	const waits = `condition +source-absent: .*"broker-1".*'warmlog give-up'`
	awaitStatus(t, first, waits)
	out, note, code := tool(t, at(first.Address, "give-up broker-1")...)
	if code != exitGood || !strings.Contains(out, "billing: ") || !strings.Contains(note, "--force") {
		t.Errorf("the command exits with %d, and prints %s%s", code, out, note)
	}
	awaitStatus(t, first, waits)
	out, _, _ = tool(t, at(first.Address, "give-up broker-1 --force --json")...)
	losses := lines[sources.Loss](t, out)
	if len(losses) != 1 || losses[0].From != 0 || losses[0].To < 10 || losses[0].Unread["billing"] != losses[0].To-3 {
		t.Errorf("the loss is %+v", losses)
	}
	if out := good(t, at(first.Address, "status")...); strings.Contains(out, "source") {
		t.Errorf("the status is\n%s", out)
	}
}
