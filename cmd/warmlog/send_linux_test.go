package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// sendLines runs a command line with an input, which must succeed without notes.
func sendLines(t *testing.T, in string, args ...string) []sentJSON {
	t.Helper()
	out, errOut, code := toolWith(t, in, args...)
	if code != exitGood || errOut != "" {
		t.Fatalf("%v: exit %d, %s", args, code, errOut)
	}
	return lines[sentJSON](t, out)
}

func TestSendStoresMessages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	broker, address := startBroker(t, "--dir", dir)
	sent := sendLines(t, "unread\n", at(address, "send --topic orders --body first --tags paid --keys k")...)
	sent = append(sent, sendLines(t, "second\nthird", at(address, "send --topic orders")...)...)
	sent = append(sent, sendLines(t, `{"topic":"orders","queue":3,"body":"4","properties":{"a":"b","TRAN_MSG":"true"},`+
		`"headers":`+headersJSON+`}`,
		at(address, "send --json")...)...)

	out, errOut, code := toolWith(t, `{"body":"5"}`+"\n"+`{"queue":4}`+"\n"+`{"body":"never"}`,
		at(address, "send --json --topic orders --queue 3")...)
	if code != exitFailed || !strings.Contains(errOut, "line 2, after 1 message") ||
		!strings.Contains(errOut, "no queue 4") {
		t.Errorf("exit %d, %s", code, errOut)
	}
	sent = append(sent, lines[sentJSON](t, out)...)
	wantRefused(t, exitMisuse, "--topic is required", at(address, "send --body x")...)
	wantRefused(t, exitFailed, "invalid topic name", at(address, "send --topic a.b --body x")...)
	wantRefused(t, exitGood, "no message", at(address, "send --topic orders")...)
	good(t, at(address, "topics change orders --access read-only")...)
	wantRefused(t, exitFailed, "accepts no messages", at(address, "send --topic orders --body x")...)

	broker.stop()
	stored := lines[messageJSON](t, good(t, "cat", dir, "--topic", "orders", "--text"))
	var got []string
	for i, m := range stored {
		got = append(got, *m.Body+m.Properties["TAGS"]+m.Properties["KEYS"]+m.Properties["a"])
		if want := (sentJSON{m.Topic, m.Queue, m.QueueOffset, m.MsgID}); i >= len(sent) || sent[i] != want {
			t.Errorf("%+v is stored, and send has printed %+v", want, sent)
		}
	}
	wantText(t, fmt.Sprint(got), "[firstpaidk second third 4b 5]")
	wantText(t, strings.TrimSpace(mustJSON(t, stored[3].Headers)), headersJSON)
}

func TestLineOfCatGoesToAnotherTopicOnlyWithoutItsOwn(t *testing.T) {
	t.Parallel()
	dir, copied := t.TempDir(), t.TempDir()
	_, address := startBroker(t, "--dir", dir)
	sendLines(t, "", at(address, "send --topic %DLQ%billing --body failed --tags paid")...)
	list := func(dir, topic string) string {
		out, _, _ := tool(t, "cat", dir, "--topic", topic, "--text")
		return out
	}
	letter := waitfor.State(t, "the dead letter", func() (string, bool) {
		letter := list(dir, "%DLQ%billing")
		return letter, letter != ""
	})
	withoutTopic := strings.NewReplacer(`"topic":"%DLQ%billing",`, "", `"queue":0,`, "").Replace(letter)
	for store, command := range map[string][]string{
		dir:    at(address, "send --json"),
		copied: {"append", copied, "--json", "--segment-size", "1m"},
	} {
		run := func(in, topic string) (errOut string, code int) {
			_, errOut, code = toolWith(t, in, append(command, "--topic", topic)...)
			return errOut, code
		}
		before := list(store, "%DLQ%billing")
		errOut, code := run(letter, "Orders")
		if code != exitFailed || !strings.Contains(errOut, "del(.topic, .queue)") {
			t.Errorf("%s: exit %d, %s", command[0], code, errOut)
		}
		for _, in := range []string{withoutTopic, `{"topic":"Own","body":"no copy"}`} {
			if errOut, code := run(in, "Orders"); code != exitGood {
				t.Errorf("%s of %s: exit %d, %s", command[0], in, code, errOut)
			}
		}
		waitfor.Text(t, "the line with its own topic", "no copy", func() string { return list(store, "Own") })
		returned := lines[messageJSON](t, list(store, "Orders"))
		if len(returned) != 1 || *returned[0].Body != "failed" || returned[0].Properties["TAGS"] != "paid" {
			t.Errorf("%s has returned %+v", command[0], returned)
		}
		wantText(t, list(store, "%DLQ%billing"), before)
		if errOut, code := run(letter, "%DLQ%billing"); code != exitGood {
			t.Errorf("%s to the same topic: exit %d, %s", command[0], code, errOut)
		}
	}
}

func TestChangesAtASlaveFollowToItsMaster(t *testing.T) {
	t.Parallel()
	root := writeLogin(t, "root:secret")
	_, master := serveMember(t, t.TempDir(), "--admin-file", root)
	_, slave := serveMember(t, t.TempDir(), "--admin-file", root, "--broker-id", "1", "--master-ha", master.HA)
	as := func(broker servingJSON, line string) []string { return at(broker.Address, line+" --admin-file "+root) }
	await := func(broker servingJSON, line, want string) {
		t.Helper()
		waitfor.Text(t, line, want, func() string {
			out, errOut, _ := tool(t, as(broker, line)...)
			return out + errOut
		})
	}
	password := " --password-file " + writeLogin(t, "secret")
	await(master, "send --topic orders --body x", "msgId")
	await(master, "users create shop"+password, "enabled")
	await(slave, "users", "shop")
	await(slave, "topics", "orders")
	await(slave, "status", master.Address)
	for _, line := range []string{
		"topics create bills", "topics change orders --queues 9", "topics delete bills",
		"send --topic orders --body x", "users create other" + password, "users grant shop --resource * --actions All",
		"users revoke shop --resource *",
	} {
		_, errOut, code := tool(t, as(slave, line)...)
		if code != exitGood || !strings.Contains(errOut, "runs at its master, "+master.Address) {
			t.Errorf("%s: exit %d, %s", line, code, errOut)
		}
	}
	await(master, "users", "other")
	for _, line := range []string{"groups delete billing", "reset --group billing --topic orders --to 0 --dry-run"} {
		await(slave, line, "runs at its master, "+master.Address)
	}
	for _, line := range []string{"topics", "groups", "users", "users show shop"} {
		await(slave, line, "note: the broker is a slave")
	}
	await(slave, "users change shop --disabled", "disabled")
	await(master, "users", "disabled")
}
