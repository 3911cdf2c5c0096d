package interop

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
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
	succeeds := func(code int32, body string, fields ...any) (a *remoting.Command) {
		t.Helper()
		waitfor.Equal(t, fmt.Sprint("the answer to request ", code), remoting.Success, func() int32 {
			a = ask(t, n.address, code, body, fields...) // a starting master refuses
			return a.Code
		})
		return a
	}
	restart := func() {
		n.kill()
		n.start()
		succeeds(remoting.Notification, "", "consumerGroup", "probe", "topic", "Popped", "queueId", 0)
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
			a := succeeds(remoting.QueryConsumerOffset, "", "consumerGroup", "poppers", "topic", "Popped", "queueId", 0)
			return field(a, "offset")
		})
	}
	n.start()
	for _, body := range []string{"a", "b", "c", "d"} {
		properties := map[string]string{"a": "POP_CK\x010 1 1 1 0 other 0 9\x02"}[body] // a consumer has forwarded it
		succeeds(remoting.SendMessageV2, body, "a", "P", "b", "Popped", "c", "TBW102", "d", 2, "e", 0, "f", 0, "g", 1, "h", 0, "i", properties)
	}
	succeeds(remoting.UpdateAndCreateGroup, `{"groupName":"poppers","retryMaxTimes":1}`)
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

	succeeds(remoting.ResetOffset, "", "topic", "Popped", "group", "poppers", "timestamp", 0, "queueId", 0, "offset", 1)
	restart()
	pop("2", "first", "b/0 c/0")
	pop("2", "second", "")
	step("ack", pop("2", "first", "b/0 c/0")...) // the first answer was lost
	pop("2", "second", "d/0")
}
