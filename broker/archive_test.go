package broker_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// newArchivedPair returns a pair whose older messages are only in a bucket.
func newArchivedPair(t *testing.T) (*unevenPair, *buckettest.Bucket) {
	bucket := buckettest.New(t)
	archives := func(o *broker.Options) {
		o.Store.Retention, o.Store.Archive.Bucket = warmlog.Retention{MaxBytes: 2 << 20, Interval: time.Hour}, bucket
		o.Store = storetest.ManualRetention(o.Store)
	}
	p := openUnevenPair(t, archives, false, archives)
	waitfor.True(t, "the deletion at the slave", func() bool { return isTrimmed(t, p.slave) })
	return p, bucket
}

func TestBothBrokersAnswerForTheArchive(t *testing.T) {
	t.Parallel()
	p, _ := newArchivedPair(t)
	for role, c := range map[string]client{"master": p.atMaster, "slave": p.atSlave} {
		c.awaitMessage("billing", 1)
		ask := func(code int32, name string, fields ...any) int64 {
			return field(t, c.ask(code, "", append(fields, "topic", "Orders", "queueId", 0)...), name)
		}
		if got := ask(remoting.GetMinOffset, "offset"); got != 0 {
			t.Errorf("%s: the queue begins at %d", role, got)
		}
		if got := ask(remoting.GetEarliestStoreTime, "timestamp"); got < 0 || got >= p.third {
			t.Errorf("%s: the first message has the time %d, and the third one at least %d", role, got, p.third)
		}
		if got := ask(remoting.SearchOffsetByTimestamp, "offset", "timestamp", p.third); got != 2 {
			t.Errorf("%s: the search ends at %d", role, got)
		}
		if got := c.start("new", 0); got != 0 {
			t.Errorf("%s: a new group begins at %d", role, got)
		}
		stats := string(c.ask(remoting.GetTopicStatsInfo, "", "topic", "Orders").Body)
		if !strings.Contains(stats, `"maxOffset":6,"minOffset":0`) {
			t.Errorf("%s: the statistics are %s", role, stats)
		}
		wantCode(t, c.ask(remoting.ViewMessageByID, "", "offset", offsetOf(t, p.old)), remoting.Success)
		wantCode(t, c.ask(remoting.ViewMessageByID, "", "offset", offsetOf(t, p.old)+1), remoting.SystemError)
	}
	for want, fields := range map[int64][]any{2: {"timestamp", p.third}, 3: {"timestamp", -1, "offset", 3}} {
		wantCode(t, p.ask(remoting.ResetOffset, append(fields, "group", "billing")...), remoting.Success)
		p.atMaster.awaitCommitted("billing", want)
	}
	p.atMaster.ack(p.atMaster.pop("old old old old new")...)
	wantCode(t, p.atMaster.sendBack(p.old), remoting.Success)
	p.awaitRetry(t)
	if r := p.atMaster.trim("Orders", `"queue":0,"below":2`); r.Trimmed() != 2 || r.Failure != "" {
		t.Errorf("a trim: %+v", r)
	}
	wantCode(t, p.ask(remoting.ViewMessageByID, "offset", offsetOf(t, p.old)), remoting.SystemError)
}

func TestBrokerSkipsNothingWhileTheBucketIsDown(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	p, bucket := newArchivedPair(t)
	p.atMaster.consumer("billing", "Orders")
	p.atMaster.commit("billing", "Orders", 0, 3)
	bucket.Set(buckettest.Down)
	var requests sync.WaitGroup
	for code, fields := range map[int32][]any{
		remoting.SearchOffsetByTimestamp: {"timestamp", p.third},
		remoting.GetEarliestStoreTime:    nil,
		remoting.ResetOffset:             {"group", "billing", "timestamp", p.third},
		remoting.QueryConsumerOffset:     {"consumerGroup", "new"},
		remoting.ViewMessageByID:         {"offset", offsetOf(t, p.old)},
	} {
		requests.Go(func() {
			if a := p.ask(code, fields...); a.Code != remoting.SystemError || !strings.Contains(a.Remark, "archive") {
				t.Errorf("request %d gets %d, %v: %s", code, a.Code, a.Fields, a.Remark)
			}
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // as RocketMQ's Go client
	defer cancel()
	conn := brokertest.Dial(t, p.master.Address())
	back := brokertest.SendBack("G", offsetOf(t, p.old), 1)
	if a, err := conn.Call(ctx, back); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a returned message gets the answer %+v, %v", a, err)
	}
	requests.Wait()
	for _, c := range []client{p.atMaster, p.atSlave} {
		a := c.pull("billing", "Orders", 0, 3, 0)
		if a.Code == remoting.PullOffsetMoved || field(t, a, "nextBeginOffset") != 3 {
			t.Errorf("a pull gets %d, %v", a.Code, a.Fields)
		}
	}
	p.atMaster.pop("")
	first, committed := field(t, p.ask(remoting.GetMinOffset), "offset"), p.atMaster.committed("billing", "Orders", 0)
	if first != 0 || committed != 3 {
		t.Errorf("the queue begins at %d, and the group is at %d", first, committed)
	}
	bucket.Set(nil)
	p.awaitRetry(t)
	p.atMaster.awaitMessage("billing", 3)
}

func TestUserGetsAnOlderMessageByItsOffset(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]bool{"archive": true, "slave": false}, func(t *testing.T, archives bool) {
		g := &group{t: t}
		o := secured(t, g.options(t.TempDir(), 0))
		o.Store.Retention = warmlog.Retention{MaxBytes: 2 << 20}
		o.Store = storetest.ManualRetention(o.Store)
		if archives {
			o.Store.Archive.Bucket = buckettest.New(t)
		}
		master := open(t, o)
		g.lead(master)
		admin, user := login(t, master, "root", "secret"), addUser(t, master, "shop", "Allow All Topic:Orders")
		allowed := admin.send("Orders", 0, "old")
		forbidden := admin.send("Wages", 0, "old")
		if admin.overfill(); archives {
			waitfor.Call(t, "the upload", master.Store().FlushArchive)
		} else {
			awaitVisible(t, open(t, secured(t, g.options(t.TempDir(), 1))), master)
		}
		_, err := master.Store().Retain(t.Context())
		if must(t, err); master.Store().Stats().Min == 0 {
			t.Fatal("the master has its whole log")
		}
		view := func(c client, sent *remoting.Command) *remoting.Command {
			return c.ask(remoting.ViewMessageByID, "", "offset", offsetOf(t, sent))
		}
		admin.awaitCode("the source", remoting.Success, func() *remoting.Command { return view(admin, allowed) })
		wantCode(t, view(user, allowed), remoting.Success)
		wantCode(t, view(user, forbidden), remoting.NoPermission)
	})
}
