package upgrade_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// An operator upgrades the tool first, and then needs it at the brokers that still run the last release.
func TestToolOperatesBrokersOfLastRelease(t *testing.T) {
	t.Parallel()
	master, slave := newMember(t, 0), newMember(t, 1)
	slave.flags = append(slave.flags, "--master-ha", master.ha())
	master.start(lastRelease)
	slave.start(lastRelease)
	master.client().retry(send("Orders", 0, "a", nil))
	master.client().retry(request(remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`, nil))
	output := func(n *node, line string) string {
		out, err := today.try(t, append(strings.Fields(line), "--json", "--timeout=3m", "--broker", n.address())...)
		if err != nil {
			return err.Error()
		}
		return string(out)
	}
	want := func(n *node, line, text string) {
		t.Helper()
		if got := output(n, line); !strings.Contains(got, text) {
			t.Fatalf("%s prints %s, want %s", line, got, text)
		}
	}
	want(master, "status", `"accepts":true,"state":"accepts messages","acks":1,"slaves":[{"node":"broker-1"`)
	want(master, "reset --group billing --topic Orders --queue 0 --to 0", `"offset":0,"lag":1}`)
	want(master, "lags", `{"group":"billing","topic":"Orders","lag":1,`)
	want(slave, "reset --group billing --topic Orders --to now", `"offset":1,"lag":0}`)
	master.kill()
	waitfor.Text(t, "the link of the slave", `"connected":false`, func() string { return output(slave, "status") })
	want(slave, "promote", `"role":"master"`)
	want(slave, "in-sync 0", `"acks":0`)
	slave.client().retry(send("Orders", 0, "b", nil))
}
