package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// popAll pops the messages of queue 0 of orders for the group shipping, acknowledges some, and returns their offsets.
func popAll(t *testing.T, conn *remoting.Conn, acknowledged int) (offsets []int64) {
	t.Helper()
	target := []any{"consumerGroup", "shipping", "topic", "orders", "queueId", 0}
	a := call(t, conn, remoting.PopMessage, "", append(target, "maxMsgNums", 32, "invisibleTime", 3600000)...)
	for _, v := range brokertest.Records(t, a.Body) {
		offsets = append(offsets, v.QueueOffset())
	}
	for _, offset := range offsets[:acknowledged] {
		receipt := []any{"offset", offset, "extraInfo", "0 0 0 " + brokertest.Field(a, "reviveQid")}
		call(t, conn, remoting.AckMessage, "", slices.Concat(target, receipt)...)
	}
	return offsets
}

// brokerWithOrders starts a broker whose topic orders has five messages in queue 0, and none in queue 1. It returns the
// store time of the message at offset 3, which is later than those before it.
func brokerWithOrders(t *testing.T, dir string) (p *process, address string, third int64) {
	store := storetest.New(t, dir, storetest.Options{})
	for range 5 {
		store.Add("orders", 0, 10)
	}
	store.Close()
	third = lines[messageJSON](t, good(t, "cat", dir))[3].StoreTimestamp
	p, address = startBroker(t, "--dir", dir, "--retention", "0")
	brokertest.Succeed(t, dial(t, address), brokertest.CreateTopic("orders", 2))
	return p, address, third
}

func TestResetMovesGroupsThatPullOrPop(t *testing.T) {
	t.Parallel()
	_, address, third := brokerWithOrders(t, t.TempDir())
	conn := dial(t, address)
	reset := func(group string, to any) []string {
		return at(address, fmt.Sprintf("reset --topic orders --group %s --to %v", group, to))
	}
	wantRefused(t, exitFailed, "group billing does not exist", reset("billing", 0)...)
	call(t, conn, remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`)
	wantRefused(t, exitFailed, "not exist", append(reset("billing", 0), "--topic", "bills")...)
	wantRefused(t, exitFailed, "no queue 2", append(reset("billing", 0), "--queue", "2")...)
	wantRefused(t, exitMisuse, "in the future", reset("billing", "2999-01-01")...)
	wantRefused(t, exitMisuse, "negative", reset("billing", -1)...)
	wantRefused(t, exitFailed, "has no offset", at(address, "lags --group billing")...)

	wantText(t, good(t, reset("billing", "now")...), "group    topic   queue  former offset  offset  lag\n"+
		"billing  orders  0      0              5       0\n"+"billing  orders  1      0              0       0\n")
	call(t, conn, remoting.HeartBeat, `{"clientID":"a","consumerDataSet":[{"groupName":"billing"}]}`)
	poll, err := conn.Start(brokertest.LongPoll("billing", "orders", 0, 5, 20*time.Second))
	storetest.Must(t, err)
	waitfor.Equal(t, "long polls", 1, func() int64 { return runtimeInfo(t, conn, "heldPulls") })
	good(t, reset("billing", third)...)
	var moved *remoting.Command
	waitfor.Return(t, "the end of the long poll", func() { moved, err = poll.Wait(t.Context()) })
	storetest.Must(t, err)
	if next, _ := moved.Fields.Get("nextBeginOffset"); next != "3" {
		t.Errorf("the running consumer gets %+v", moved)
	}

	popAll(t, conn, 4)
	good(t, reset("shipping", third)...)
	if got := popAll(t, conn, 0); !slices.Equal(got, []int64{3, 4}) {
		t.Errorf("after the reset the group pops %v", got)
	}
}

func TestLagsAreTheSameAtABrokerAndAfterItsKill(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	broker, address, _ := brokerWithOrders(t, dir)
	conn := dial(t, address)
	for _, group := range []string{"billing", "audit"} {
		call(t, conn, remoting.UpdateAndCreateGroup, `{"groupName":"`+group+`"}`)
		good(t, at(address, "reset --topic orders --queue 0 --to 0 --group "+group)...)
	}
	good(t, at(address, "reset --topic orders --to now --group audit")...)
	good(t, at(address, "trim --topic orders --below 1")...)
	check := func(shipping int) {
		t.Helper()
		want := fmt.Sprintf("billing orders 0 1 5 4\nshipping orders 0 %d 5 %d\n", 5-shipping, shipping) +
			"audit orders 0 5 5 0\naudit orders 1 0 0 0\n"
		atBroker := good(t, at(address, "lags --queues")...)
		if _, rows, _ := strings.Cut(atBroker, "\n"); !slices.Equal(strings.Fields(rows), strings.Fields(want)) {
			t.Errorf("at the broker:\n%s\nwant:\n%s", atBroker, want)
		}
		broker.kill()
		before := storetest.Tree(t, dir)
		wantText(t, good(t, "lags", dir, "--queues"), atBroker)
		if !maps.Equal(before, storetest.Tree(t, dir)) {
			t.Error("files have changed")
		}
	}
	popAll(t, conn, 3) // these acknowledgements are only in the journal
	check(1)

	broker, address = startBroker(t, "--dir", dir, "--retention", "0")
	good(t, at(address, "reset --topic orders --queue 0 --to 0 --group shipping")...) // only in the offsets
	check(4)
}

func TestLagsOfTenThousandGroups(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const groups = 10_000
	dir := t.TempDir()
	fillTopic(t, dir, "orders", 3)
	table := map[string]map[int]int{"orders@\x1b[2J\n": {0: 0}}
	for i := range groups - 1 {
		table[fmt.Sprint("orders@g", i)] = map[int]int{0: 1 + i%3}
	}
	writeTable(t, dir, "consumerOffset.json", mustJSON(t, map[string]any{"offsetTable": table}))
	stopped := good(t, "lags", dir)
	rows := strings.Split(stopped, "\n")
	if len(rows) != groups+2 || strings.Join(strings.Fields(rows[1]), " ") != `"\x1b[2J\n" orders 1 3` {
		t.Fatalf("%d lines: %q", len(rows), rows[:3])
	}
	_, address := startBroker(t, "--dir", dir, "--max-frame", "1MiB") // too small for all lags
	if good(t, at(address, "lags")...) != stopped {
		t.Error("the lags at the broker differ from those of its store")
	}
}

// offsetsOf returns the offsets of the group billing in the queues of orders.
func offsetsOf(t *testing.T, address string) string {
	t.Helper()
	var offsets []int64
	for _, q := range lines[lagJSON](t, good(t, at(address, "lags --group billing --json")...))[0].Queues {
		offsets = append(offsets, q.Offset)
	}
	return fmt.Sprint(offsets)
}

func TestResetCanBeTriedAndUndone(t *testing.T) {
	t.Parallel()
	broker, address, third := brokerWithOrders(t, t.TempDir())
	call(t, dial(t, address), remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`)
	reset := func(flags string) []string { return at(address, "reset --topic orders --group billing "+flags) }
	wantText(t, good(t, reset("--to now --queue 1 --dry-run --json")...), // the store lacks this queue so far
		`{"group":"billing","topic":"orders","queue":1,"formerOffset":0,"offset":0,"lag":0,"dryRun":true}`+"\n")
	sendLines(t, "a\nb\n", at(address, "send --topic orders --queue 1")...)
	good(t, reset("--offset 1=1 --offset 0=4")...)
	broker.reports(`"request":"INVOKE_BROKER_TO_RESET_OFFSET"`)

	wantText(t, good(t, reset(fmt.Sprint("--dry-run --to ", third))...),
		"group    topic   queue  offset  would be  lag would be\n"+
			"billing  orders  0      4       3         2\n"+"billing  orders  1      1       0         2\n")
	good(t, reset("--dry-run --offset 0=0")...)
	for flags, want := range map[string]string{
		"--offset 0=0,1=3": "offset 3 is not in queue orders/1, which has 0 to 2", "--offset 0=0,2=0": "no queue 2",
		"--to 0 --queue 2": "no queue 2", "--to 0 --topic bills": "not exist", "--to 0 --group x": "x does not exist",
	} {
		wantRefused(t, exitFailed, want, reset(flags)...)
		wantRefused(t, exitFailed, want, reset(flags+" --dry-run")...)
	}
	for flags, want := range map[string]string{
		"--to 5000": "use --offset", "--to 0 --offset 0=1": "either", "--offset 5": "together with --queue",
		"--offset 0=1,0=2": "twice", "--offset 0=-1": "QUEUE=OFFSET", "--offset=": "empty",
		"--queue 0 --offset -1": "one number", "--queue 0 --offset 1=1": "one number",
	} {
		wantRefused(t, exitMisuse, want, reset(flags)...)
	}
	wantRefused(t, exitMisuse, "use --below", at(address, "trim --topic orders --queue 0 --before 5000")...)
	wantText(t, offsetsOf(t, address), "[4 1]")

	screen := newScreen(t)
	if code := run(t.Context(), reset("--to now"), nil, io.Discard, screen.device); code != exitGood {
		t.Fatal(screen.text)
	}
	wantText(t, offsetsOf(t, address), "[5 2]")
	const undo = "--offset 0=4,1=1"
	waitfor.Text(t, "the terminal", undo, screen.text.String)
	good(t, reset(undo)...)
	wantText(t, offsetsOf(t, address), "[4 1]")
	good(t, reset("--queue 1 --offset 2")...)
	wantText(t, offsetsOf(t, address), "[4 2]")
}

// RocketMQ 4 knows only times. The server answers as it does, to a user without Get.
func TestResetToAnOffsetIsHarmlessWithoutSupport(t *testing.T) {
	t.Parallel()
	address := serveWith(t, func(r *remoting.Request) {
		answer := &remoting.Command{Code: remoting.NoPermission}
		if r.Code == remoting.ResetOffset {
			stored, _ := r.Fields.Get("timestamp")
			if force, _ := r.Fields.Get("isForce"); stored != "-1" || force != "false" {
				t.Errorf("the request moves the group: %v", r.Fields)
			}
			answer = &remoting.Command{Body: []byte(`{"offsetTable":{{"queueId":0,"topic":"t"}:9}}`)}
		}
		_ = r.Ticket().Answer(answer)
	})
	wantRefused(t, exitFailed, "cannot reset a group to an offset",
		at(address, "reset --topic t --group g --offset 0=1")...)
}
