package compat

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
)

// outputs collects the JSON fields that commands print.
type outputs struct {
	t       *testing.T
	catalog catalog
	facts   facts
}

func newOutputs(t *testing.T) *outputs {
	return &outputs{t: t, catalog: catalogOf(source(t)), facts: facts{}}
}

// add adds the lines that a command has printed. Standard error also has plain text and logs, which are skipped.
func (o *outputs) add(command string, s stream, lines []string) {
	o.t.Helper()
	for _, line := range lines {
		sample, err := shapeOfSample(line)
		switch {
		case s == stderr && (err != nil || isLog(line)):
		case err != nil:
			o.t.Errorf("%s --json has printed %q: %v", command, line, err)
		default:
			o.catalog.describe(o.facts, command+" "+string(s), sample)
		}
	}
}

// run runs a command with --json, checks its exit code, and adds what it has printed to one stream.
func (o *outputs) run(s stream, code int, command string, args ...string) {
	o.t.Helper()
	o.runAs(command, s, code, append(strings.Fields(command), args...)...)
}

// runAs is run for a form of a command that prints other fields, and so needs a name of its own.
func (o *outputs) runAs(name string, s stream, code int, args ...string) {
	o.t.Helper()
	o.add(name, s, start(o.t, nil, slices.Concat(args, []string{"--json"})...).wait(code).lines(s))
}

// hasCommand reports whether the tool has a command. That of a release which is recorded may lack it.
func hasCommand(t *testing.T, name string) bool {
	return start(t, nil, name, "--help").exitCode() == 0
}

// These have each field that append --json accepts. A line with an unknown field is refused.
const (
	messages = `{"topic":"orders","queue":0,"tags":"paid","keys":"k1","properties":{"a":"b"},"body":"first body"}
{"topic":"orders","bodyBase64":"c2Vjb25k"}
`
	messageWithHeaders = `{"topic":"a","headers":[{"name":"a","value":"b"},{"nameBase64":"/w==","valueBase64":"/w=="}]}`
)

// newStore appends lines to a new store, and returns its directory.
func (o *outputs) newStore(lines string, code int) string {
	o.t.Helper()
	dir := o.t.TempDir()
	p := start(o.t, strings.NewReader(lines), "append", dir, "--json", "--segment-size", "65536").wait(code)
	o.add("append", stdout, p.lines(stdout))
	if code != 0 {
		o.add("append", stderr, p.lines(stderr))
	}
	return dir
}

func TestJSONOutputIsKept(t *testing.T) {
	t.Parallel()
	o := newOutputs(t)
	o.soundStore()
	o.corruptStore()
	o.replication()
	o.broker()
	o.operation()
	if hasCommand(t, "restore") { // releases up to 0.5 lack all of these
		o.run(stdout, 0, "version")
		o.run(stdout, 0, "cat", o.newStore(messageWithHeaders, 0))
		o.administration()
		o.users()
		o.archive()
		o.voters()
		o.lostSlave()
	}
	o.run(stdout, 0, "demo", "--messages", "200", "--body", "100", "--memory", "10000")
	o.run(stdout, 0, "demo failover", "--phase", "1ms")
	if usage := start(t, nil, "--help").wait(0).lines(stdout); strings.Contains(strings.Join(usage, ""), "--version") {
		o.run(stdout, 0, "--version") // which the first releases lack
	}
	guard(t, "output.txt", o.facts.String(), compareFacts)
}

func (o *outputs) soundStore() {
	dir := o.newStore(messages, 0)
	other := o.newStore(`{"topic":"other"}`+"\nnot JSON\n", 1)
	o.run(stdout, 0, "cat", dir, "--body")
	storetest.Must(o.t, os.MkdirAll(filepath.Join(other, "config"), 0o755))
	empty := []byte(`{"topicConfigTable":{"empty":{"readQueueNums":1}}}`)
	storetest.Must(o.t, os.WriteFile(filepath.Join(other, "config", "topics.json"), empty, 0o644))
	o.run(stderr, 0, "cat", other, "--topic", "empty")
	o.run(stdout, 0, "get", dir, "--topic", "orders", "--offset", "0", "--records")
	o.run(stdout, 0, "find", dir, "--topic", "orders", "--key", "k1")
	o.run(stdout, 0, "find", dir, "--topic", "orders", "--time", "0")
	o.run(stderr, 0, "find", dir, "--topic", "missing", "--time", "0")
	o.run(stdout, 0, "inspect", dir)
	o.run(stdout, 0, "residency", dir)
	o.run(stdout, 0, "backup", dir, filepath.Join(o.t.TempDir(), "copy"))
	o.run(stdout, 1, "diff", dir, other)
	o.run(stdout, 0, "trim", dir, "--topic", "orders", "--below", "1")
}

func (o *outputs) corruptStore() {
	dir := o.newStore(messages, 0)
	const (
		firstFile       = "00000000000000000000"
		firstMagicCode  = 4      // position in the segment
		secondEntrySize = 20 + 8 // position in the queue file
	)
	storetest.Flip(o.t, filepath.Join(dir, "commitlog", firstFile), firstMagicCode, 0)
	storetest.Flip(o.t, filepath.Join(dir, "consumequeue", "orders", "0", firstFile), secondEntrySize, 6)
	o.run(stderr, 1, "cat", dir)
	o.run(stderr, 1, "get", dir, "--topic", "orders", "--offset", "0")
	o.run(stderr, 1, "find", dir, "--topic", "orders", "--key", "k1")
	o.run(stdout, 1, "verify", dir)
	o.run(stdout, 1, "repair", dir)
}

func (o *outputs) replication() {
	master := start(o.t, strings.NewReader(messages),
		"master", "--json", "--dir", o.t.TempDir(), "--segment-size", "65536", "--ha", "127.0.0.1:0")
	lines := master.await(stdout, 2)
	o.add("master", stdout, lines)
	o.add("master", stderr, master.await(stderr, 1))
	var first struct{ Listening string }
	storetest.Must(o.t, json.Unmarshal([]byte(lines[0]), &first))
	if first.Listening == "" {
		o.t.Fatalf("the first line of master lacks the field listening: %s", lines[0])
	}
	slave := start(o.t, nil, "replicate", "--json", "--dir", o.t.TempDir(), "--from", first.Listening)
	o.add("replicate", stdout, slave.await(stdout, 1))
}

func (o *outputs) broker() {
	b := serve(o.t)
	o.add("serve", stdout, b.await(stdout, 1))
	for _, line := range b.lines(stderr) {
		if entry, err := shapeOfSample(line); err == nil {
			common := []string{"time", "level", "msg"} // the other fields of a log line depend on the event
			maps.DeleteFunc(entry.fields, func(name string, _ *shape) bool { return !slices.Contains(common, name) })
			entry.describe(o.facts, "serve stderr ")
		}
	}
}

// operation runs the commands for a running pair of brokers.
func (o *outputs) operation() {
	if !hasCommand(o.t, "status") { // releases up to 0.4 lack them
		return
	}
	dir := o.t.TempDir()
	master := serve(o.t, "--in-sync", "1", "--dir", dir)
	slave := serve(o.t, "--broker-id", "1", "--master-ha", master.HA)
	c := master.connect()
	c.awaitFirstSend()
	c.call(brokertest.Request(remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`))
	c.call(brokertest.Commit("billing", "Orders", 0, 0))
	o.run(stdout, 0, "status", "--broker", master.Address)
	o.run(stdout, 0, "status", "--broker", slave.Address)
	o.run(stdout, 0, "lags", "--broker", master.Address)
	o.run(stdout, 0, "reset", "--broker", master.Address, "--group", "billing", "--topic", "Orders", "--to", "0")
	o.run(stdout, 0, "lags", dir)
	o.run(stdout, 0, "promote", "--broker", master.Address)
	o.run(stdout, 0, "in-sync", "0", "--broker", master.Address)
}

// administration runs the commands for topics and groups.
func (o *outputs) administration() {
	b := serve(o.t)
	at := "--broker=" + b.Address
	o.run(stdout, 0, "topics create", "orders", at, "--queues", "1", "--retention", "30d")
	o.run(stdout, 0, "topics change", "orders", at, "--queues", "2")
	o.run(stdout, 0, "send", at, "--topic", "orders", "--body", "first")
	b.connect().call(brokertest.Request(remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`))
	for _, command := range []string{"topics", "topics list", "groups", "groups list"} {
		o.run(stdout, 0, command, at)
	}
	o.run(stdout, 0, "groups delete", "billing", at)
	o.run(stdout, 0, "topics delete", "orders", at)
}

func (o *outputs) users() {
	login := func(text string) string {
		path := filepath.Join(o.t.TempDir(), "login")
		storetest.Must(o.t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	admin := "--admin-file=" + login("root:first phrase")
	at := "--broker=" + serve(o.t, admin).Address
	o.run(stdout, 0, "users create", "shop", at, admin, "--password-file", login("second phrase"))
	o.run(stdout, 0, "users grant", "shop", at, admin, "--resource", "Topic:orders", "--actions", "Pub,Sub")
	o.run(stdout, 0, "users revoke", "shop", at, admin, "--resource", "Topic:orders", "--actions", "Pub")
	o.run(stdout, 0, "users show", "shop", at, admin)
	o.run(stdout, 0, "users change", "shop", at, admin, "--disabled")
	o.run(stdout, 0, "users", at, admin)
	o.run(stdout, 0, "users list", at, admin)
	o.run(stdout, 0, "users delete", "shop", at, admin)
}

func (o *outputs) archive() {
	bucket := o.t.TempDir()
	b := serve(o.t, "--archive", bucket+"?max-delay=1ms")
	b.connect().awaitFirstSend()
	awaitOutput(o.t, "Orders", "cat", bucket)
	b.kill()
	for _, command := range []string{"cat", "inspect", "verify"} {
		o.runAs(command+" ARCHIVE", stdout, 0, command, bucket)
	}
	o.run(stdout, 0, "restore", bucket, o.t.TempDir())
	o.run(stdout, 0, "demo archive", "--limit", "256KiB")
}

// voters omits the subcommands of voters, which print the same list.
func (o *outputs) voters() {
	address := testport.Address(o.t)
	lease := "--lease=raft://" + address
	arbiter := start(o.t, nil, "arbiter", "--json", "--dir", o.t.TempDir(), "--voter", address, lease)
	o.add("arbiter", stdout, arbiter.await(stdout, 1))
	awaitOutput(o.t, "leader", "voters", lease)
	o.run(stdout, 0, "voters", lease)
}

// lostSlave runs the commands for a slave that had older messages than its master.
func (o *outputs) lostSlave() {
	master := serve(o.t, "--in-sync", "1", "--retention-bytes", "1MiB")
	slave := serve(o.t, "--broker-id", "1", "--master-ha", master.HA)
	at, c := "--broker="+master.Address, master.connect()
	c.awaitFirstSend()
	for range 30 {
		c.call(brokertest.Send("Orders", 0, strings.Repeat("x", 60000)))
	}
	c.call(brokertest.Request(remoting.DeleteExpiredCommitLog, ""))
	awaitOutput(o.t, "\nsource ", "status", at)
	start(o.t, nil, "in-sync", "0", at).wait(0)
	slave.kill()
	awaitOutput(o.t, "source-absent", "status", at)
	o.run(stdout, 0, "give-up", "broker-1", at, "--force")
	o.run(stdout, 0, "remove-node", "broker-1", at)
}
