package traffic

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/topiclag"
)

func TestRatesCoverTheirWindowsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New()
		time.Sleep(time.Hour)
		c.AddSend("Orders", KindNormal, make([]warmlog.Appended, 600))
		for _, row := range []struct {
			wait time.Duration
			want string
		}{
			{10 * time.Second, "60.00 10.00 1.00, topic 10"},
			{time.Second, "0.00 10.00 1.00, topic 10"},
			{50 * time.Second, "0.00 0.00 1.00, topic 0"},
			{545 * time.Second, "0.00 0.00 0.00, topic 0"},
		} {
			time.Sleep(row.wait)
			if got := fmt.Sprint(c.Figures()["putTps"], ", topic ", c.SendRate("Orders")); got != row.want {
				t.Errorf("after %v more: %s, want %s", row.wait, got, row.want)
			}
		}
	})
}

func TestRateOfTopicIncludesTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New()
		c.AddSend("Orders", KindTransaction, make([]warmlog.Appended, 3))
		time.Sleep(time.Second)
		if got := c.SendRate("Orders"); got != 3 {
			t.Errorf("%v messages per second", got)
		}
	})
}

func TestStatisticsCoverTheirPeriods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New()
		for range 50 * time.Hour / (5 * time.Second) {
			time.Sleep(5 * time.Second)
			c.AddSend("T", KindNormal, []warmlog.Appended{{Size: 20}, {Size: 30}})
			c.AddAnswer(0, 0, 10*time.Millisecond)
			c.Sample()
		}
		for _, p := range periods {
			got := c.Statistic("TOPIC_PUT_SIZE", "T")[p.name]
			if got.PerSecond != 10 || got.PerRequest != 50 || got.Sum < 10*p.window || got.Sum > 10*(p.window+p.step) {
				t.Errorf("%s: %+v", p.name, got)
			}
		}
		if n := c.today.sent - c.yesterday.sent; n != 86400/5*2 {
			t.Errorf("%d messages were sent yesterday", n)
		}
		f := c.Figures()
		if !strings.Contains(f["putMessageDistributeTime"], " [10~50ms]:12 ") ||
			f["putLatency99"] != "10.99" || f["putMessageAverageSize"] != "25.00" {
			t.Error(f)
		}
	})
}

func TestFlowsAreBoundedAndEndWithTheirTopic(t *testing.T) {
	c := New()
	one := make([]warmlog.Appended, 1)
	c.AddSend("kept", KindNormal, one)
	for i := range MaxFlows + 9 {
		c.AddSend(fmt.Sprint("deleted", i), KindNormal, one)
	}
	c.AddSentBack("kept", "deleted")
	in := c.Totals().In
	if rest := in[Key{topiclag.Others, topiclag.Others, KindNormal}]; len(in) != MaxFlows+1 || rest.Messages != 10 {
		t.Errorf("%d flows, the rest is %+v", len(in), rest)
	}
	var meta metadata.Snapshot
	meta.Topics.Set("kept", &tables.Topic{})
	c.Prune(func() metadata.Snapshot { return meta })
	if left := c.Totals(); len(left.In) != 2 || len(left.Out) != 0 {
		t.Errorf("%d and %d flows are left", len(left.In), len(left.Out))
	}
}
