package main

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/groupstate"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// serveMember starts a broker of a group that waits for one slave.
func serveMember(t *testing.T, dir string, flags ...string) (*process, servingJSON) {
	p := start(t, slices.Concat(strings.Fields("serve --json --name-service= --in-sync 1"),
		[]string{"--listen", testport.BrokerAddress(t), "--ha", testport.Address(t), "--dir", dir}, flags)...)
	return p, lines[servingJSON](t, p.line())[0]
}

// stateAfter runs a command that prints the state of a broker.
func stateAfter(t *testing.T, broker servingJSON, line string) groupstate.State {
	t.Helper()
	return lines[groupstate.State](t, good(t, at(broker.Address, line+" --json")...))[0]
}

// awaitStatus waits until the table of status matches an expression.
func awaitStatus(t *testing.T, broker servingJSON, want string) {
	t.Helper()
	waitfor.State(t, "the status "+want, func() (string, bool) {
		out := good(t, at(broker.Address, "status")...)
		return out, regexp.MustCompile(want).MatchString(out)
	})
}

func TestFailOverWithTheTool(t *testing.T) {
	t.Parallel()
	master, first := serveMember(t, t.TempDir())
	awaitStatus(t, first, `role +master\n.*\nstate +too few slaves: 0 of 1; .*'warmlog in-sync`)
	_, second := serveMember(t, t.TempDir(), "--broker-id", "1", "--master-ha", first.HA)
	awaitStatus(t, first, `(?s)accepts messages.*1 slave must.*\nbroker-1 +`+second.Address+` +in sync +0 bytes\n`)
	awaitStatus(t, second, `(?s)role +slave.*\nbroker-0 +`+first.Address+` +connected`)

	wantRefused(t, exitFailed, "at its master, "+first.Address, at(second.Address, "in-sync 0")...)
	if _, errOut, code := tool(t, at(first.Address, "promote")...); code != exitGood ||
		!strings.Contains(errOut, "master already") {
		t.Errorf("a promotion of the master: exit %d, %s", code, errOut)
	}
	before := stateAfter(t, second, "status")
	if before.Role != groupstate.Slave || before.Acks != 1 || before.Accepts {
		t.Fatalf("after the refusals: %+v", before)
	}

	master.kill()
	awaitStatus(t, second, `disconnected +unknown\n`)
	if s := stateAfter(t, second, "promote"); s.Role != groupstate.Master || s.Epoch <= before.Epoch || s.Accepts {
		t.Errorf("after the promotion: %+v", s)
	}
	if s := stateAfter(t, second, "in-sync 0"); s.Acks != 0 {
		t.Errorf("after the lowering: %+v", s)
	}
	awaitStatus(t, second, `state +accepts messages\n`)
	brokertest.Succeed(t, dial(t, second.Address), brokertest.Send("orders", 0, "x"))
}

func TestPromotePrintsTheStateOnceTheOthersFollow(t *testing.T) {
	t.Parallel()
	_, first := serveMember(t, t.TempDir())
	promoted, second := serveMember(t, t.TempDir(), "--broker-id", "1", "--master-ha", first.HA)
	_, third := serveMember(t, t.TempDir(), "--broker-id", "2", "--master-ha", first.HA)
	awaitStatus(t, first, `(?s)in sync +0.*in sync +0`)
	want := func(broker servingJSON, line string, inSync int) {
		t.Helper()
		s := stateAfter(t, broker, line)
		slaves := slices.DeleteFunc(slices.Clone(s.Slaves), func(p groupstate.Peer) bool { return !*p.InSync })
		if !s.Accepts || len(slaves) != inSync || len(s.Faults) > 0 {
			t.Fatalf("after %s: %s", line, mustJSON(t, s))
		}
	}
	want(third, "promote", 2)
	want(second, "promote", 2)
	want(second, "in-sync 2", 2)
	want(second, "in-sync 1", 2)
	promoted.kill()
	awaitStatus(t, third, `(?s)refused by `+first.HA+`.*\nbroker-1 .* disconnected`) // it asks the master of its flags
	want(third, "promote", 1)
}

func TestLagsAtASlaveWithoutAMasterAreUnknown(t *testing.T) {
	t.Parallel()
	master, first := serveMember(t, t.TempDir())
	_, second := serveMember(t, t.TempDir(), "--broker-id", "1", "--master-ha", first.HA)
	awaitStatus(t, first, `accepts messages`)
	conn := dial(t, first.Address)
	brokertest.Succeed(t, conn, brokertest.Send("orders", 0, "x"))
	call(t, conn, remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`)
	brokertest.Succeed(t, conn, brokertest.Commit("billing", "orders", 0, 1))
	awaitLags := func(line, want string) {
		t.Helper()
		waitfor.State(t, want, func() (string, bool) {
			out, _, _ := tool(t, at(second.Address, line)...)
			return out, regexp.MustCompile(want).MatchString(out)
		})
	}
	awaitLags("lags", `billing +orders +1 +0\n`)
	master.kill()
	awaitLags("lags", `billing +orders +1 +unknown \(0 here\)\n`)
	awaitLags("lags --json", `"lag":0,.*"withoutMaster":true`)
}

func TestPromotionThatCanLoseMessagesNeedsForce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	master, first := serveMember(t, t.TempDir())
	slave, _ := serveMember(t, dir, "--broker-id", "1", "--master-ha", first.HA)
	awaitStatus(t, first, `in sync`)
	slave.stop()
	awaitStatus(t, first, `\nbroker-1 .* disconnected +unknown\n`)
	if s := stateAfter(t, first, "status"); s.Slaves[0].Behind != nil {
		t.Errorf("a slave that is away lacks %d bytes", *s.Slaves[0].Behind)
	}
	master.kill()
	_, second := serveMember(t, storetest.CopyRunning(t, dir), "--broker-id", "1", "--master-ha", first.HA)
	wantRefused(t, exitFailed, "set --force", at(second.Address, "promote")...)
	if s := stateAfter(t, second, "in-sync 0 --slave"); s.Role != groupstate.Slave {
		t.Fatalf("after the refusal: %+v", s)
	}
	if s := stateAfter(t, second, "promote --force"); s.Role != groupstate.Master || s.Loss == "" || s.Acks != 0 {
		t.Errorf("after the promotion: %+v", s)
	}
	awaitStatus(t, second, `\nloss +\S`)
}

func TestLoweringUntilInSyncEndsByItself(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	master, first := serveMember(t, dir, "--dead-after", "300ms", "--http", "127.0.0.1:0")
	want := func(line string, acks, restore int) {
		t.Helper()
		if s := stateAfter(t, first, line); s.Acks != acks || s.RestoreAcks != restore {
			t.Fatalf("after %s: %+v", line, s)
		}
	}
	awaitStatus(t, first, `too few slaves`)
	wantRefused(t, exitFailed, "cannot be lowered to 2", at(first.Address, "in-sync 2 --until-in-sync")...)
	want("in-sync 0 --until-in-sync", 0, 1)
	want("in-sync 0", 0, 0)
	want("in-sync --until-in-sync 0", 0, 1)
	call(t, dial(t, first.Address), remoting.UpdateBrokerConfig, "inSyncReplicas=1\nslaveReadEnable=false")
	want("status", 0, 1) // a dashboard sends all settings back
	page, err := http.Get("http://" + first.HTTP + "/status.json")
	storetest.Must(t, err)
	defer page.Body.Close()
	if text, _ := io.ReadAll(page.Body); !strings.Contains(string(text), `"RestoreAcks":1`) {
		t.Errorf("the page has %s", text)
	}

	master.kill()
	master, first = serveMember(t, dir, "--dead-after", "300ms")
	awaitStatus(t, first, `accepts messages\n.*\nin-sync +0 slaves must have a message; 1 again once`)
	serveMember(t, t.TempDir(), "--broker-id", "1", "--master-ha", first.HA)
	awaitStatus(t, first, `in-sync +1 slave must have a message\n`)
	if log := master.err.String(); strings.Contains(log, `"in-sync=0"`) {
		t.Errorf("the lowering is a setting: %s", log)
	}
}

func TestStatusShowsConditions(t *testing.T) {
	t.Parallel()
	broker := lines[servingJSON](t, start(t, "serve", "--json", "--disk-limits=1,1,1", "--dir", t.TempDir(),
		"--listen", "127.0.0.1:0", "--ha", "127.0.0.1:0", "--name-service=").line())[0]
	awaitStatus(t, broker, `\ncondition +disk-full: `)
	if s := stateAfter(t, broker, "status"); s.Accepts {
		t.Errorf("%+v", s)
	}
}
