package store_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// answer is the result of a pull without messages.
type answer struct {
	status getmessage.Status
	next   int64
	hint   getmessage.Hint
}

// A consumer asks a slave for messages that it does not have yet, has no longer, or never had. The slave does
// not correct its offset, and ends long polls in time to ask the master.
func TestPullFromLaggingReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
		slave := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Slave))
		const all = 100
		var ends [all]int64 // physical, after each message
		for off := range int64(all) {
			r, err := master.Append(ctx, storetest.Message("orders", 0, off, 500))
			must(t, err)
			ends[off] = r.PhysicalOffset + int64(r.Size)
		}
		must(t, master.Dispatch(ctx))
		// The slave's log begins at the third segment, and ends at the 80th message.
		buf := make([]byte, replicaSegment)
		n, err := parts.Of(master).ReadRaw(2*replicaSegment, buf)
		must(t, err)
		must(t, parts.Of(slave).AppendRaw(ctx, 2*replicaSegment, buf[:n]))
		replicate(t, slave, master, ends[79])
		must(t, slave.Dispatch(ctx))
		low, _, err := slave.QueueBounds(ctx, "orders", 0)
		must(t, err)
		if low <= 0 || low >= 80 {
			t.Fatalf("the slave begins with message %d", low)
		}

		var b getmessage.Batch
		defer b.Release()
		ask := func(s *warmlog.Store, topic string, off int64, want answer) {
			t.Helper()
			must(t, s.Get(ctx, &getmessage.Request{Topic: topic, Offset: off}, &b))
			if got := (answer{b.Status, b.NextOffset, b.Hint}); got != want || b.Decision.SuggestSlave {
				t.Errorf("%s at %d: %+v, want %+v; %+v", topic, off, got, want, b.Decision)
			}
		}
		ask(slave, "orders", 80, answer{getmessage.OffsetOverflowOne, 80, getmessage.NotYet})
		ask(slave, "orders", all, answer{getmessage.OffsetOverflowBadly, all, getmessage.NotYet}) // the master's end
		ask(slave, "orders", low-1, answer{getmessage.OffsetTooSmall, low - 1, getmessage.AskMaster})
		ask(slave, "never", 5, answer{getmessage.NoMessageInQueue, 5, getmessage.AskMaster})
		ask(master, "orders", all, answer{getmessage.OffsetOverflowOne, all, getmessage.NoHint})

		// A long poll ends once: with the message, or after the poll time.
		wait := func(off int64, most time.Duration) (getmessage.Woken, time.Duration) {
			began, results := time.Now(), make(chan getmessage.Woken, 2)
			slave.Register(&getmessage.Request{Topic: "orders", Offset: off}, began.Add(most), func(w getmessage.Woken) { results <- w })
			w := waitfor.Receive(t, "the wake-up", results)
			synctest.Wait()
			if len(results) > 0 {
				t.Error("woken twice")
			}
			return w, time.Since(began)
		}
		const poll = 15 * time.Second
		if w, took := wait(all, poll); w != (getmessage.Woken{Cause: getmessage.TimedOut, Offset: all}) || took < poll || took > poll+time.Second {
			t.Errorf("5 minutes behind: %+v after %v", w, took)
		}
		for _, behind := range []time.Duration{50 * time.Millisecond, 5 * time.Second} {
			off := int64(80)
			if behind > time.Second {
				off = 90
			}
			go func() {
				time.Sleep(behind)
				replicate(t, slave, master, ends[off])
			}()
			if w, took := wait(off, poll); w != (getmessage.Woken{Cause: getmessage.Arrived, Offset: off}) || took < behind || took > behind+time.Second {
				t.Errorf("%v behind: %+v after %v", behind, w, took)
			}
		}

		// Messages above the high watermark are on their way, not missing.
		must(t, parts.Of(slave).SetVisibleLimit(ends[90]))
		replicate(t, slave, master, ends[all-1])
		must(t, slave.Dispatch(ctx))
		ask(slave, "orders", 91, answer{getmessage.OffsetOverflowOne, 91, getmessage.NotYet})
		ask(slave, "orders", 95, answer{getmessage.OffsetOverflowBadly, 95, getmessage.NotYet})
		must(t, parts.Of(slave).SetVisibleLimit(ends[all-1]))
		must(t, slave.Dispatch(ctx))
		must(t, slave.Get(ctx, &getmessage.Request{Topic: "orders", Offset: 95}, &b))
		if b.Status != getmessage.Found || b.Records()[0].QueueOffset() != 95 {
			t.Errorf("confirmed: %v", b.Status)
		}
		b.Release()

		// The master was truncated below messages that the slave has served. The slave follows, and its
		// consumers keep their offsets.
		must(t, parts.Of(slave).Truncate(ctx, ends[84]))
		ask(slave, "orders", 95, answer{getmessage.OffsetOverflowBadly, 95, getmessage.NotYet})
		must(t, master.Close())
		must(t, slave.Close())
	})
}
