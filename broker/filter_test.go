package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// askAsGo sends a request with the language of RocketMQ's Go client.
func (c client) askAsGo(request *remoting.Command) *remoting.Command {
	request.Language = remoting.Go
	return c.do(request)
}

func (c client) subscribeSQL(condition string, version int) {
	c.askAsGo(brokertest.Request(remoting.HeartBeat, fmt.Sprintf(`{"clientID":"C","consumerDataSet":[{"groupName":"G",
		"subscriptionDataSet":[{"topic":"T","expressionType":"SQL92","subString":%q,"subVersion":%d}]}]}`,
		condition, version)))
}

// pullAsGo pulls with the type TAG, as the Go client always does. An empty subscription is the group's.
func (c client) pullAsGo(subscription string) string {
	a := c.askAsGo(brokertest.Pull("G", "T", 0, 0,
		"sysFlag", 4*min(len(subscription), 1), "subscription", subscription, "expressionType", "TAG"))
	return fmt.Sprint(a.Code, bodies(c.t, a.Body))
}

func TestSQLIsNeverReadAsTags(t *testing.T) {
	t.Parallel() // mostly waits
	expect := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		}
	}
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir})
	c := connect(t, b)
	c.send("T", 0, "one", "n", "1", "TAGS", "a=1")
	c.send("T", 0, "two", "n", "2")
	must(t, b.Store().Dispatch(t.Context()))
	expect("before the heartbeat", c.pullAsGo("n > 1"), "0 [two]")
	expect("a tag that is valid SQL", c.pullAsGo("a=1"), "0 [one]")
	c.subscribeSQL("n > 1", 1)
	expect("in the header", c.pullAsGo("n > 1"), "0 [two]")
	expect("of the group", c.pullAsGo(""), "0 [two]")
	expect("outdated", fmt.Sprint(c.pull("G", "T", 0, 0, 0, "sysFlag", 0, "subVersion", 2, "expressionType", "SQL92").Code), "25")
	c.subscribeSQL("n >", 2)
	expect("invalid", c.pullAsGo("")+c.pullAsGo("n >"), "23 []23 []")
	must(t, b.Close())

	c = connect(t, open(t, broker.Options{Dir: dir, NoSQLFilters: true}))
	if got := c.pullAsGo(""); got != "25 []" && got != "24 []" {
		t.Errorf("after a restart, before the heartbeat: %s", got)
	}
	c.subscribeSQL("n > 1", 3)
	began := time.Now()
	expect("switched off", c.pullAsGo("")+c.pullAsGo("n > 1"), "1 []1 []")
	if took := time.Since(began); took < time.Second {
		t.Errorf("two refusals took %v: a consumer would retry without a pause", took)
	}
}

func TestLongPollOutlastsRejectedRecords(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	c.send("T", 0, "first")
	answers, began := make(chan *remoting.Command, 1), time.Now()
	go func() { answers <- c.pull("G", "T", 0, 1, 20_000, "expressionType", "SQL92", "subscription", "n = 20") }()
	for n := range 21 {
		waitfor.State(t, "the long poll, or its answer", func() (string, bool) {
			info := c.runtimeInfo()
			return info, len(answers) > 0 || strings.Contains(info, `"heldPulls":"1"`)
		})
		c.send("T", 0, fmt.Sprint(n), "n", fmt.Sprint(n))
		c.pull("other", "T", 0, int64(n+1), 0) // dispatches the message
	}
	a := waitfor.Receive(t, "the answer", answers)
	if fmt.Sprint(bodies(t, a.Body)) != "[20]" && time.Since(began) < 20*time.Second {
		t.Errorf("the long poll has ended early: %+v", a)
	}
}

func TestFiltersCountAsMemoryOfTheirRequests(t *testing.T) {
	b := open(t, broker.Options{Remoting: remoting.Options{MaxMemory: 256 << 10}})
	connect(t, b).send("T", 0, "x")
	large := strings.Repeat("a=", 8000) + "a"
	for _, code := range []int32{remoting.PullMessage, remoting.PopMessage} {
		cmd := brokertest.LongPoll("G", "T", 0, 0, 0, "expressionType", "SQL92", "subscription", large,
			"expType", "SQL92", "exp", large, "invisibleTime", 1000, "pollTime", 0, "bornTime", time.Now().UnixMilli())
		if a, err := connect(t, b).conn.Call(t.Context(), withCode(code, cmd)); err == nil {
			t.Errorf("request %d: the connection stays open, and gets %d %s", code, a.Code, a.Remark)
		}
	}
}

func TestPullOffsetFollowsPullsAndResets(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	for range 50 {
		c.send("T", 0, "x")
	}
	must(t, b.Store().Dispatch(t.Context()))
	expect := func(pulled, inflight int64) {
		t.Helper()
		got := string(c.ask(remoting.GetBrokerConsumeStats, "").Body)
		if !strings.Contains(got, fmt.Sprintf(`"pullOffset":%d}`, pulled)) || !strings.Contains(got, fmt.Sprintf(`"totalInflightDiff":%d}`, inflight)) {
			t.Errorf("%s, want pull offset %d and %d in flight", got, pulled, inflight)
		}
	}
	next := field(t, c.pull("G", "T", 0, 3, 0, "sysFlag", 5, "commitOffset", 3, "maxMsgNums", 10), "nextBeginOffset")
	expect(next, next-3)
	c.pull("G", "T", 0, next, 0, "subscription", "none")
	expect(50, 47)
	must(t, b.ResetOffset("T", "G", 0, 1))
	expect(1, 0)
}
