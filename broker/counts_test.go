package broker

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/progress"
)

func TestRatesCoverTheirWindowsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCounts()
		time.Sleep(time.Hour)
		c.addSend("Orders", kindNormal, make([]warmlog.Appended, 600))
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
			if got := fmt.Sprint(c.figures()["putTps"], ", topic ", c.sendRate("Orders")); got != row.want {
				t.Errorf("after %v more: %s, want %s", row.wait, got, row.want)
			}
		}
	})
}

func TestFlowsAreBoundedAndEndWithTheirTopic(t *testing.T) {
	b, err := Open(t.Context(), Options{Dir: t.TempDir(), Name: "a", Listen: "127.0.0.1:0", HA: "127.0.0.1:0", Store: warmlog.Options{SegmentSize: 1 << 20}})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil { // only the test prunes from here on
		t.Fatal(err)
	}
	c, one := b.counts, make([]warmlog.Appended, 1)
	c.addSend(protocol.TraceTopic, kindNormal, one)
	for i := range maxFlows + 9 {
		c.addSend(fmt.Sprint("deleted", i), kindNormal, one)
	}
	if rest := c.in[flowKey{progress.Others, progress.Others, kindNormal}]; len(c.in) != maxFlows+1 || rest.messages.total != 10 {
		t.Errorf("%d flows, the rest is %+v", len(c.in), rest)
	}
	if b.pruneCounts(); len(c.in) != 2 {
		t.Errorf("%d flows are left", len(c.in))
	}
}

func TestRateOfTopicIncludesTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCounts()
		c.addSend("Orders", kindTransaction, make([]warmlog.Appended, 3))
		time.Sleep(time.Second)
		if got := c.sendRate("Orders"); got != 3 {
			t.Errorf("%v messages per second", got)
		}
	})
}
