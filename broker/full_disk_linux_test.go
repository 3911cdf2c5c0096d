package broker_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// Producers fill the disk with delayed messages, or with open transactions. All are delivered while an unread message
// keeps the log, and then the broker resumes.
func TestWaitingWorkDrainsAFullDisk(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	kinds := map[string][]string{"levels": {"DELAY", "1"}, "transactions": {"TRAN_MSG", "true", "PGROUP", "shop"}}
	for name, props := range kinds {
		t.Run(name, func(t *testing.T) {
			o := broker.Options{Dir: filepath.Join(disktest.Tmpfs.New(t, 12), "store")}
			o.DelayLevels, o.Transactions.Timeout = []time.Duration{time.Hour}, time.Hour
			o.Store.NoIndex = true
			o.Store.Retention = warmlog.Retention{MaxBytes: 2 << 20, KeepUnread: true, Interval: time.Hour}
			hours := hourClock(&o)
			b := open(t, o)
			c := connect(t, b)
			c.consumer("G", "Pinned")
			c.send("Pinned", 0, "unread")
			c.commit("G", "Pinned", 0, 0)
			var halves [][]any
			for {
				key := fmt.Sprint(len(halves))
				a := c.send("Orders", 0, strings.Repeat(" ", 2000), append(props, "UNIQ_KEY", key)...)
				if a.Code != remoting.Success {
					wantCode(t, a, remoting.ServiceNotAvailable)
					break
				}
				halves = append(halves, []any{"producerGroup", "shop", "msgId", key,
					"tranStateTableOffset", field(t, a, "queueOffset"), "commitLogOffset", offsetOf(t, a)})
			}
			if len(halves) < 1000 {
				t.Errorf("only %d messages are accepted", len(halves))
			}
			wantTrimmed(t, b, false)
			for i := 0; name == "transactions" && i < len(halves) && !t.Failed(); i++ {
				wantCode(t, c.endHalf(halves[i], message.SysFlagCommit), remoting.Success)
			}
			hours.Add(1)
			b.Scheduler().Wake()
			if end, err := b.Store().QueueEnd(t.Context(), "Orders", 0); end != int64(len(halves)) {
				t.Fatalf("%d of %d messages are delivered: %v, %v", end, len(halves), err, b.Store().Health())
			}
			c.commit("G", "Pinned", 0, 1)
			waitfor.True(t, "space for producers", func() bool {
				return isTrimmed(t, b) && c.send("Orders", 0, "new").Code == remoting.Success
			})
		})
	}
}

// A consumer cannot commit past a message before it has sent that back.
func TestSendBacksOfLaterSegmentsLeaveSpaceToTheOldest(t *testing.T) {
	t.Parallel()
	o := broker.Options{Dir: filepath.Join(disktest.Tmpfs.New(t, 12), "store")}
	o.DelayLevels, o.Store.NoIndex, o.Store.Retention.Interval = []time.Duration{time.Hour}, true, time.Hour
	o.Store.SegmentSize = 1 << 20
	c := connect(t, open(t, o))
	c.consumer("G", "Orders")
	send := func() *remoting.Command { return c.send("Orders", 0, strings.Repeat(" ", 50_000)) }
	oldest := send()
	newest := oldest
	for a := send(); a.Code == remoting.Success; a = send() {
		newest = a
	}
	for c.sendBack(newest).Code == remoting.Success {
	}
	c.succeeds(c.sendBack(oldest))
}
