package broker_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// smallSlave is a pair whose slave has a disk of 8 MiB, and keeps unread messages. The master deletes nothing.
type smallSlave struct {
	master, slave *broker.Broker
	c             client
}

func newSmallSlave(t *testing.T, acks int, hasLease bool) *smallSlave {
	g := &group{t: t}
	first, second := g.options("", 0), g.options(filepath.Join(disktest.Tmpfs.New(t, 8), "store"), 1)
	if leases := memlease.NewServer(); hasLease {
		first.ID, first.Init, first.Lease = 2, true, leases.Client(time.Minute)
		second.Master, second.Lease = nil, leases.Client(time.Minute)
	}
	first.Acks, second.Acks = acks, acks
	first.Store.Retention.Interval = time.Hour
	second.Store.Retention, second.Store.NoIndex = keepUnread, true
	p := &smallSlave{master: open(t, first)}
	g.lead(p.master)
	p.slave = open(t, second)
	awaitAccepts(t, p.master, true)
	follows(t, p.slave, p.master)
	p.c = connect(t, p.master)
	return p
}

// fill sends messages until the slave has no space for the last one.
func (p *smallSlave) fill(t *testing.T, props ...string) {
	isFull := func() bool { return errors.Is(parts.Of(p.slave.Store()).Writable(), warmlog.ErrNoSpace) }
	for !isFull() {
		before := parts.Of(p.master.Store()).Ends().Written
		request := command(remoting.SendMessage, "producerGroup", "shop", "topic", "Filler", "defaultTopic", "TBW102",
			"defaultTopicQueueNums", 1, "queueId", 0, "sysFlag", 0, "bornTimestamp", 1, "flag", 0,
			"properties", properties(props...))
		request.Body = []byte(strings.Repeat(" ", 330<<10))
		go func() { _, _ = p.c.conn.Call(t.Context(), request) }() // the last answer is a timeout
		waitfor.True(t, "a stored message, or a full slave", func() bool {
			return isFull() || parts.Of(p.slave.Store()).Ends().Visible >= before+int64(len(request.Body))
		})
	}
}

// recovers waits until the slave has the log, and checks that it reports no loss.
func (p *smallSlave) recovers(t *testing.T) {
	awaitConfirmed(t, p.slave, p.master)
	p.c.awaitCode("an acknowledgement", remoting.Success, func() *remoting.Command { return p.c.send("Later", 0, "") })
	if stats := p.slave.Store().Stats(); stats.Min == 0 || strings.Contains(fmt.Sprint(stats.Conditions), "lost") {
		t.Errorf("the log of the slave begins at %d: %v", stats.Min, stats.Conditions)
	}
}

func TestFullSlaveDoesNotBlockWhatFreesIt(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	deleteGroup, deleteTopic := []any{"groupName", "G"}, []any{"topic", "Orders"}
	purgeGroup := []any{"groupName", "G", "cleanOffset", true}
	for name, row := range map[string]struct {
		acks           int
		hasLease, pops bool
		code           int32
		fields         []any
	}{
		"deletion of a group":             {1, false, false, remoting.DeleteGroup, deleteGroup},
		"deletion of a group that pops":   {1, false, true, remoting.DeleteGroup, purgeGroup},
		"deletion of a topic, with lease": {1, true, true, remoting.DeleteTopicInBroker, deleteTopic},
		"deletion without a wait":         {0, false, true, remoting.DeleteGroup, deleteGroup},
		"reset": {
			1, false, false, remoting.ResetOffset, []any{"group", "G", "topic", "Orders", "timestamp", -1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newSmallSlave(t, row.acks, row.hasLease)
			wantCode(t, p.c.ask(remoting.UpdateAndCreateGroup, `{"groupName":"G"}`), remoting.Success)
			p.c.sendNumbers(0, 3)
			if row.pops {
				p.c.ack(p.c.pop("0", "maxMsgNums", 1)...)
			}
			p.c.commit("G", "Orders", 0, 1)
			connect(t, p.slave).awaitCommitted("G", 1)
			p.fill(t)
			request := func() *remoting.Command { return p.c.ask(row.code, "", row.fields...) }
			p.c.awaitCode(name, remoting.Success, request)
			p.recovers(t)
		})
	}
}

// The waiting messages are deleted by records that follow those for which the slave has no space.
func TestFullSlaveGetsTheKeepPointOfItsMaster(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	p := newSmallSlave(t, 0, false)
	p.fill(t, "TIMER_DELAY_SEC", "3600")
	p.c.send("Orders", 0, strings.Repeat(" ", 500<<10))
	wantCode(t, p.c.ask(remoting.DeleteTopicInBroker, "", "topic", "Filler"), remoting.Success)
	_, err := p.master.Store().Retain(t.Context()) // raises the keep point
	must(t, err)
	p.recovers(t)
}
