package interop

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestJavaPushConsumerPops(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	names := named(t)
	java(t, "popPush", names, open(t, names).Address())
}

// The broker is killed after each request of the Java client.
func TestPopSurvivesKills(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	n := newNode(t, named(t))
	restart := func() {
		n.kill()
		n.start()
		retry(t, n.address, brokertest.Request(remoting.Notification, "",
			"consumerGroup", "probe", "topic", "Popped", "queueId", 0))
	}
	step := func(command string, words ...string) string {
		t.Helper()
		out := java(t, append([]string{command, n.address}, words...)...)
		restart()
		return out
	}
	pop := func(max, attempt, want string) (handles []string) {
		t.Helper()
		var got []string
		for line := range strings.Lines(step("pop", max, attempt)) {
			message, handle, _ := strings.Cut(strings.TrimSpace(line), "=")
			got, handles = append(got, message), append(handles, handle)
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("popped %q, want %q", got, want)
		}
		return handles
	}
	progress := func(want string) {
		t.Helper()
		waitfor.Equal(t, "the progress", want, func() string {
			a := retry(t, n.address, brokertest.Committed("poppers", "Popped", 0))
			return field(a, "offset")
		})
	}
	n.start()
	for _, body := range []string{"a", "b", "c", "d"} {
		properties := map[string]string{"a": "POP_CK\x010 1 1 1 0 other 0 9\x02"}[body] // a consumer has forwarded it
		retry(t, n.address, brokertest.Send("Popped", 0, body, "d", 2, "i", properties))
	}
	retry(t, n.address, brokertest.Request(remoting.UpdateAndCreateGroup, `{"groupName":"poppers","retryMaxTimes":1}`))
	restart()

	handles := pop("3", "", "a/0 b/0 c/0")
	step("ack", handles[0], handles[2])
	progress("1")
	step("ack", step("invisible", pop("3", "", "d/0")[0], "7200000"))
	step("invisible", handles[1], "0")
	step("invisible", pop("3", "", "b/1")[0], "0")
	pop("3", "", "")
	progress("4")
	if dead := pull(t, n.address, "probe", "%DLQ%poppers", 0, 0); field(dead, "maxOffset") != "1" {
		t.Errorf("dead letters: %+v", dead)
	}

	retry(t, n.address, brokertest.Request(remoting.ResetOffset, "",
		"topic", "Popped", "group", "poppers", "timestamp", 0, "queueId", 0, "offset", 1))
	restart()
	pop("2", "first", "b/0 c/0")
	pop("2", "second", "")
	step("ack", pop("2", "first", "b/0 c/0")...) // the first answer was lost
	pop("2", "second", "d/0")
}
