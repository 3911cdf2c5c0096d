package broker_test

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// wantSentHome checks that an answer makes a consumer repeat its pull at the master.
func wantSentHome(t *testing.T, a *remoting.Command, offset int64) {
	t.Helper()
	followed := a.Code == remoting.PullRetryImmediately || a.Code == remoting.PullNotFound
	if !followed || field(t, a, "suggestWhichBrokerId") != 0 || field(t, a, "nextBeginOffset") != offset {
		t.Fatalf("code %d, %q, fields %v", a.Code, a.Remark, a.Fields)
	}
}

// cutOffSlave returns a connection to a slave that has the backlog, and no link to its running master.
func (b *backlog) cutOffSlave() client {
	slave := b.addSlave(b.options(b.t.TempDir(), 1))
	b.ha.Store(nil)
	must(b.t, slave.Node().Follow(b.t.Context(), func() string { return "" }))
	awaitDisconnected(b.t, slave)
	return connect(b.t, slave)
}

func TestCutOffSlaveServesWhatItHasAndThenNamesTheMaster(t *testing.T) {
	t.Parallel()
	atSlave := newBacklog(t).cutOffSlave()
	a := atSlave.pull("billing", "Orders", 0, 19, 0)
	if a.Code != remoting.Success || field(t, a, "suggestWhichBrokerId") != 1 {
		t.Errorf("the last message: code %d, fields %v", a.Code, a.Fields)
	}
	wantSentHome(t, atSlave.pull("billing", "Orders", 0, 20, 0), 20)
	wantSentHome(t, atSlave.pull("billing", "Orders", 0, 20, 60_000, "subscription", "none"), 20)
}

// A consumer that comes back has not reached the master. It sees the error, and then tries again.
func TestErrorOfCutOffSlaveAlternatesWithTheMaster(t *testing.T) {
	t.Parallel()
	atSlave := newBacklog(t).cutOffSlave()
	for range 2 {
		wantSentHome(t, atSlave.pull("billing", "Unknown", 0, 3, 0), 3)
		wantCode(t, atSlave.pull("billing", "Unknown", 0, 3, 0), remoting.TopicNotExist)
	}
}

// hangingPulls is an observer that blocks the reads of a store until its channel is closed.
type hangingPulls chan struct{}

func (h hangingPulls) Pulled(*getmessage.Batch)  { <-h }
func (hangingPulls) Dispatched(int)              {}
func (hangingPulls) ColdRead(int, time.Duration) {}
func (hangingPulls) Synced(time.Duration)        {}

func TestConsumerLeavesSlaveWhoseReadHangs(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	b := newBacklog(t)
	slave := b.addSlave(b.options(t.TempDir(), 1))
	hanging := make(hangingPulls)
	release := sync.OnceFunc(func() { close(hanging) })
	defer release()
	slave.Store().Observe(hanging)
	atSlave := connect(t, slave)
	wantSentHome(t, atSlave.pull("billing", "Orders", 0, 1, 0), 1)
	b.awaitSuggestion(0)
	release()
	wantCode(t, atSlave.pull("billing", "Orders", 0, 1, 0), remoting.Success)
	b.awaitSuggestion(1)
}

// pullFigures returns the pull offset of the group billing in queue 0 and the number of its pulled messages.
func pullFigures(c client) string {
	find := func(a *remoting.Command, pattern string) string {
		_, value, _ := strings.Cut(regexp.MustCompile(pattern).FindString(string(a.Body)), ":")
		return value
	}
	stats := c.ask(remoting.GetConsumeStats, "", "consumerGroup", "billing", "topic", "Orders")
	counts := c.ask(remoting.ViewBrokerStatsData, "", "statsName", "GROUP_GET_NUMS", "statsKey", "Orders@billing")
	return fmt.Sprintf("offset %s, %s messages", find(stats, `"pullOffset":\d+`), find(counts, `"sum":\d+`))
}

func TestMasterCountsPullsAtSlavesOnce(t *testing.T) {
	t.Parallel()
	b := newBacklog(t)
	first := b.options(t.TempDir(), 1)
	one, two := b.addSlave(first), b.addSlave(b.options(t.TempDir(), 2))
	waitfor.Call(t, "the first report of a slave", one.Node().FlushDocuments)
	waitfor.Call(t, "the first reports at the other slave", b.master.Node().FlushDocuments)
	next := int64(0)
	pull := func(at *broker.Broker, messages int64) {
		c := connect(t, at)
		for end := next + messages; next < end; next++ {
			wantCode(t, c.pull("billing", "Orders", 0, next, 0, "maxMsgNums", 1), remoting.Success)
		}
	}
	await := func(at *broker.Broker) {
		t.Helper()
		c := connect(t, at)
		want := fmt.Sprintf("offset %d, %d messages", next, next)
		waitfor.Equal(t, "the figures of the group", want, func() string { return pullFigures(c) })
	}
	pull(b.master, 1)
	pull(one, 4)
	await(b.master)
	pull(two, 2)
	await(b.master)
	must(t, one.Close())
	waitfor.Equal(t, "usable slaves", 1, b.master.UsableSlaves)
	one = b.addSlave(first)
	pull(one, 5)
	await(b.master)
	pull(b.master, 1)
	await(b.master)

	must(t, two.Promote(t.Context(), false))
	b.lead(two)
	follows(t, b.master, two)
	pull(b.master, 3)
	atNew := connect(t, two)
	const want = "offset 16, 14 messages" // without the two that the former master has served as the master
	waitfor.Equal(t, "the figures after a promotion", want, func() string { return pullFigures(atNew) })
}
