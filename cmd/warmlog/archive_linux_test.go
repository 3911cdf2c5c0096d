package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/s3test"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// startWithSecret starts the tool as the user of s3test. The test fails if its log shows the secret key.
func startWithSecret(t *testing.T, secret string, args ...string) *process {
	t.Helper()
	p := prepare(t, args...)
	p.Env = slices.Concat(p.Env, s3test.Env(), []string{"AWS_SECRET_ACCESS_KEY=" + secret})
	t.Cleanup(func() { wantNoSecret(t, secret, p.err.String()) })
	storetest.Must(t, p.start())
	return p
}

func wantNoSecret(t *testing.T, secret, text string) {
	if strings.Contains(text, secret) {
		t.Errorf("the secret is in %s", text)
	}
}

func archivingBroker(dir, location string) []string {
	return append(strings.Fields(`serve --json --segment-size=1m --listen=127.0.0.1:0 --ha=127.0.0.1:0
		--name-service=127.0.0.1:0 --http=127.0.0.1:0`), "--dir", dir, "--archive", location)
}

// sendOrder sends a message to queue 0 of orders, and returns its offset.
func sendOrder(t *testing.T, conn *remoting.Conn, body string) string {
	t.Helper()
	return brokertest.Field(brokertest.Succeed(t, conn, brokertest.Send("orders", 0, body)), "queueOffset")
}

// wantFirstOrder waits until a broker delivers offset 0 of queue 0 of orders.
func wantFirstOrder(t *testing.T, at servingJSON) {
	t.Helper()
	conn := dial(t, at.Address)
	answer := waitfor.State(t, "the first message", func() (*remoting.Command, bool) {
		a := brokertest.Ask(t, conn, brokertest.LongPoll("g", "orders", 0, 0, 20*time.Second))
		return a, a.Code == remoting.Success || a.Code == remoting.PullOffsetMoved
	})
	if v, err := message.Decode(answer.Body); err != nil || v.QueueOffset() != 0 {
		t.Fatalf("%+v, %v", answer, err)
	}
}

func TestBrokerIsArchivedInS3AndRestored(t *testing.T) {
	long.Test(t)
	t.Parallel()
	bucket := s3test.Start(t).NewBucket(t)
	bucket.Prefix = "broker-a"
	secret, location := bucket.SecretKey, bucket.String()+"&max-age=90d&max-delay=1s"
	runTool := func(args ...string) string {
		out := startWithSecret(t, secret, args...).exit(exitGood)
		wantNoSecret(t, secret, out)
		return out
	}
	serve := func(dir string) (*process, servingJSON, *remoting.Conn) {
		p := startWithSecret(t, secret, archivingBroker(dir, location)...)
		at := lines[servingJSON](t, p.line())[0]
		return p, at, dial(t, at.Address)
	}

	lost := t.TempDir()
	p, _, conn := serve(lost)
	brokertest.Succeed(t, conn, brokertest.CreateTopic("orders", 3))
	call(t, conn, remoting.UpdateAndCreateGroup, `{"groupName":"billing","retryMaxTimes":7}`)
	sendOrder(t, conn, "one")
	brokertest.Succeed(t, conn, brokertest.Commit("billing", "orders", 0, 1))
	p.stop() // saves the tables
	p, broker, conn := serve(lost)
	sendOrder(t, conn, "two")
	awaitStatus(t, broker, "archive    s3://"+bucket.Bucket+"/broker-a")
	objects := s3test.Open(t, bucket)
	waitfor.True(t, "a head", func() (found bool) {
		for _, err := range objects.List(t.Context(), "heads/") {
			found = err == nil
		}
		return found
	})
	waitfor.Text(t, "the archive", `"two"`, func() string { return runTool("cat", location, "--text") })
	wantNoSecret(t, secret, fetch(t, broker, "/status.json")+fetch(t, broker, "/metrics")+
		string(call(t, conn, remoting.GetBrokerConfig, "").Body))
	p.kill()

	missing := strings.Replace(location, bucket.Bucket, "missing", 1)
	for _, c := range []struct {
		want, secret string
		args         []string
	}{
		{"access is denied", "wrong-secret", archivingBroker(t.TempDir(), location)},
		{"access is denied", "wrong-secret", []string{"restore", location, t.TempDir()}},
		{"bucket does not exist", secret, archivingBroker(t.TempDir(), missing)},
		{"bucket does not exist", secret, []string{"verify", missing}},
		{"belongs to another log", secret, archivingBroker(t.TempDir(), location)},
	} {
		p := startWithSecret(t, c.secret, c.args...)
		if out := p.exit(exitFailed); out != "" || !strings.Contains(p.err.String(), c.want) {
			t.Errorf("%s: no %q in %s%s", c.args[0], c.want, out, p.err)
		}
	}

	runTool("inspect", location)
	runTool("verify", location)
	dir := t.TempDir()
	if out := runTool("restore", location, dir); !strings.Contains(out, "has 2 archived messages") {
		t.Error(out)
	}
	p, broker, conn = serve(dir)
	wantFirstOrder(t, broker)
	committed, _ := brokertest.Succeed(t, conn, brokertest.Committed("billing", "orders", 0)).Fields.Get("offset")
	if next := sendOrder(t, conn, "three"); next != "2" || committed != "1" {
		t.Errorf("the queue continues at %s, and the group at %s", next, committed)
	}
	for code, want := range map[int32]string{
		remoting.GetAllTopicConfig: `"readQueueNums":3`, remoting.GetAllGroupConfig: `"retryMaxTimes":7`,
	} {
		if table := string(call(t, conn, code, "").Body); !strings.Contains(table, want) {
			t.Errorf("no %s in %s", want, table)
		}
	}
	wantText(t, fetch(t, broker, "/healthz"), "ok\n")
	p.stop()
}

func TestRestoredBrokerGetsASlave(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	_, bucket := archivedStore(t, warmlog.Retention{})
	dir := t.TempDir()
	good(t, "restore", bucket, dir)
	_, master := serveMember(t, dir, "--archive", bucket, "--in-sync=0")
	_, slave := serveMember(t, t.TempDir(), "--archive", bucket, "--broker-id=1", "--master-ha", master.HA)
	wantText(t, sendOrder(t, dial(t, master.Address), "next"), "400")
	waitfor.True(t, "the archive at the slave", func() bool {
		return stateAfter(t, slave, "status").Archive.Objects > 0
	})
	wantFirstOrder(t, master)
	wantFirstOrder(t, slave)
}

func TestBrokerWithoutItsArchiveNamesTheFlag(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	dir, _ := archivedStore(t, warmlog.Retention{})
	p, broker := serveMember(t, dir, "--in-sync=0")
	awaitStatus(t, broker, "--archive abandon")
	p.stop()
	_, broker = serveMember(t, dir, "--in-sync=0", "--archive=abandon")
	waitfor.True(t, "the end of the archive", func() bool { return stateAfter(t, broker, "status").Archive == nil })
}
