package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

func TestMaxLenBelongsToItsCommand(t *testing.T) {
	t.Parallel()
	master, slave := newPair(t)
	c, s := dial(t, master.start().address), dial(t, slave.start().address)
	c.eventually("DEL none")
	// add sends a pipeline of XADDs with these options, and compares the length after it.
	add := func(c *connection, length int, options ...string) {
		t.Helper()
		var commands []string
		for _, option := range options {
			commands = append(commands, "XADD s "+option+" * n 1")
		}
		c.send(append(commands, "XLEN s")...)
		for range options {
			c.expect("$")
		}
		if got := c.next().text; got != fmt.Sprint(length) {
			t.Fatalf("after %q the stream has %s entries, want %d", options, got, length)
		}
	}
	add(c, 2, "MAXLEN 2", "MAXLEN 2", "MAXLEN ~ 2")
	add(c, 4, "", "")
	add(c, 4, "MAXLEN 1", "MAXLEN 1", "MAXLEN 9", "", "MINID 0")
	add(c, 0, "MAXLEN 0")
	add(c, 2, "MAXLEN 2", "MAXLEN 2", "MAXLEN 2")
	master.kill()
	s.do("REPLICAOF NO ONE")
	s.do("CONFIG SET min-replicas-to-write 0")
	s.eventually("DEL none")
	add(s, 3, "")
}

func TestStreamsOfTheLastReleaseOpenWhole(t *testing.T) {
	t.Parallel()
	dir, ctx, late := t.TempDir(), t.Context(), time.Now().Add(time.Hour).UnixMilli()
	n, err := node.Open(ctx, dir, node.Options{Store: warmlog.Options{SegmentSize: 1 << 20}})
	ok(t, err)
	scheduler, err := schedule.Open(n.Store(), schedule.Options{})
	ok(t, err)
	open := func(name string) *group.Group {
		return must(group.Open(scheduler, name, group.Options{AckWait: forever}))
	}
	for _, topic := range []string{"r-kept", "r-emptied"} {
		m := &message.Message{Topic: topic, BornTimestamp: late, Body: encode([]string{"n", "1"})}
		must(n.Put(ctx, warmlog.PutOptions{}, m))
	}
	ok(t, open("marker").Seek(ctx, "r-new", 0, 0))
	ok(t, open("marker").SeekVersion(ctx, "r-emptied", 0, group.Last, late))
	ok(t, n.Trim(ctx, "r-emptied", 0, 1))
	var batch group.Batch
	ok(t, open(nameOf("Billing")).TakeFrom(ctx, group.Request{Topic: "r-kept", Holder: "ann"}, &batch))
	batch.Release()
	ok(t, scheduler.Close())
	ok(t, n.Close())

	address, _ := embed(t, dir, node.Options{})
	c := dial(t, address)
	c.want("*[]", "XINFO GROUPS new")
	c.want("-ERR XINFO GROUPS lacks the name", "XINFO GROUPS kept")
	c.want("*[*[$name $ann $pending :1 ", "XINFO CONSUMERS kept Billing")
	c.want(fmt.Sprintf("*[*[$name $Billing $consumers :1 $pending :1 $last-delivered-id $%d-0 ", late),
		"XINFO GROUPS kept")
	c.want("-BUSYGROUP", "XGROUP CREATE kept Billing 0")
	for _, key := range []string{"kept", "emptied"} {
		c.want(fmt.Sprint("$", late, "-1"), "XADD "+key+" MAXLEN 5 * n 2")
	}
	c.want(":3", "DEL new kept emptied")
	c.want(":0", "DEL new kept emptied")
}

func TestInfoSurvivesARestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	address, stop := embed(t, dir, node.Options{})
	c := dial(t, address)
	c.do("XGROUP CREATE empty g 0 MKSTREAM")
	c.do("XGROUP CREATE s Billing 0 MKSTREAM")
	c.do("XADD emptied MAXLEN 0 * n 1")
	c.fill("s", 3, 1)
	c.do("XREADGROUP GROUP Billing ann COUNT 2 STREAMS s >")
	info := func() (all []value) {
		for _, key := range []string{"empty", "emptied", "s"} {
			all = append(all, c.do("XINFO STREAM "+key), c.do("XINFO GROUPS "+key))
		}
		return all
	}
	before := fmt.Sprint(info())
	stop()
	address, _ = embed(t, dir, node.Options{})
	c = dial(t, address)
	if after := fmt.Sprint(info()); after != before {
		t.Errorf("XINFO has changed from\n%s\nto\n%s", before, after)
	}
}
