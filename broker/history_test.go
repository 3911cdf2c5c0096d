package broker

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
)

func TestStatisticsCoverTheirPeriods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCounts()
		for range 50 * time.Hour / (5 * time.Second) {
			time.Sleep(5 * time.Second)
			c.addSend("T", kindNormal, []warmlog.Appended{{Size: 20}, {Size: 30}})
			c.addAnswer(0, 0, 10*time.Millisecond)
			c.sample()
		}
		for _, p := range periods {
			got := c.statistic("TOPIC_PUT_SIZE", "T")[p.name]
			if got.PerSecond != 10 || got.PerRequest != 50 || got.Sum < 10*p.window || got.Sum > 10*(p.window+p.step) {
				t.Errorf("%s: %+v", p.name, got)
			}
		}
		if n := c.today.sent - c.yesterday.sent; n != 86400/5*2 {
			t.Errorf("%d messages were sent yesterday", n)
		}
		if f := c.figures(); !strings.Contains(f["putMessageDistributeTime"], " [10~50ms]:12 ") || f["putLatency99"] != "10.99" || f["putMessageAverageSize"] != "25.00" {
			t.Error(f)
		}
	})
}
