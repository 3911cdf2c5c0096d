package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

// writeTable writes a file to the directory config of a store.
func writeTable(t *testing.T, dir, name, text string) {
	t.Helper()
	storetest.Must(t, os.MkdirAll(filepath.Join(dir, "config"), 0o755))
	storetest.Must(t, os.WriteFile(filepath.Join(dir, "config", name), []byte(text), 0o644))
}

func TestLagsOfAKilledNodeAreThoseOfTheRunningOne(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	n, err := node.Open(ctx, dir, node.Options{SaveInterval: time.Hour, Store: warmlog.Options{SegmentSize: 1 << 20}})
	storetest.Must(t, err)
	defer n.Close()
	scheduler, err := schedule.Open(n.Store(), schedule.Options{})
	storetest.Must(t, err)
	workers, err := group.Open(scheduler, "billing", group.Options{})
	storetest.Must(t, err)
	for _, topic := range []string{"orders", "trimmed", "deleted"} {
		storetest.Append(t, n.Store(), topic, 0, 0, 10)
		storetest.Must(t, n.Reset(topic, "billing", 0, 1)) // saves the file
	}
	var b group.Batch
	storetest.Must(t, workers.TakeFrom(ctx, group.Request{Topic: "orders", Max: 4}, &b))
	storetest.Must(t, workers.Ack(ctx, b.Leases[0], b.Leases[2]))
	b.Release()
	storetest.Must(t, n.Trim(ctx, "trimmed", 0, 6))
	storetest.Must(t, n.DeleteTopic(ctx, "deleted"))
	storetest.Must(t, n.Commit("orders", "audit", 0, 7))
	storetest.Must(t, n.FlushOffsets(ctx))

	killed := storetest.CopyRunning(t, dir)
	saved, _, err := tables.LoadOffsets(layout.Store(killed).Offsets())
	storetest.Must(t, err)
	if saved.Table[tables.KeyOf("orders", "audit")] != nil {
		t.Fatalf("the file has %+v, but one commit should be only in the log", saved.Table)
	}
	before := storetest.Tree(t, killed)
	wantText(t, good(t, "lags", killed), `group                 topic    queues  lag
billing               orders   1       9
billing (work queue)  orders   1       8
billing               trimmed  1       4
audit                 orders   1       3
`)
	running, err := n.Lags(ctx)
	storetest.Must(t, err)
	got := lines[lagJSON](t, good(t, "lags", killed, "--json"))
	if fmt.Sprint(got) != fmt.Sprint(new(lagsFlags).sum(running)) {
		t.Errorf("got %+v, but the node has %+v", got, running)
	}
	wantText(t, good(t, "trim", killed, "--topic", "orders", "--below", "8", "--dry-run"),
		"would trim 8 messages: orders/0 would have the offsets 8 to 10\n"+
			"  group audit would lose 1 unread message\n  group billing would lose 7 unread messages\n")
	if !maps.Equal(before, storetest.Tree(t, killed)) {
		t.Error("files have changed")
	}
}

func TestLagsOfRocketMQ(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"5.3.3-pair/master", "5.3.3-waiting-killed/store"} {
		dir := filepath.Join(fixtures.Unpack(t, filepath.Dir(name)), filepath.Base(name))
		info, want, got := inspected(t, dir), map[string]int64{}, map[string]int64{}
		for _, g := range info.Groups {
			want[g.Group+" "+g.Topic] += 0
			for _, q := range info.Queues {
				if q.Topic == g.Topic && q.ID == g.QueueID {
					want[g.Group+" "+g.Topic] += q.Max - max(g.Offset, q.Min)
				}
			}
		}
		for _, l := range lines[lagJSON](t, good(t, "lags", dir, "--json")) {
			got[l.Group+" "+l.Topic] = l.Lag
		}
		if len(want) == 0 || !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestLagsReportWhatTheyCannotRead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fillTopic(t, dir, "orders", 3)
	check := func(wantCode int, wantOut, wantErr string, flags ...string) {
		t.Helper()
		out, errOut, code := tool(t, append([]string{"lags", dir}, flags...)...)
		if code != wantCode || !strings.Contains(out, wantOut) || !strings.Contains(errOut, wantErr) {
			t.Errorf("%v: exit %d, %s%s", flags, code, out, errOut)
		}
	}
	check(exitGood, "", "no group has an offset")
	writeTable(t, dir, "consumerOffset.json", `{"offsetTable":{"orders@bil`)
	check(exitFailed, "", "consumerOffset.json")
	writeTable(t, dir, "consumerOffset.json.bak", `{"offsetTable":{"orders@billing":{0:1}}}`)
	before := storetest.Tree(t, dir)
	check(exitGood, "billing  orders  1       2", "using the backup")
	check(exitFailed, "", `group "biling" does not exist`, "--group", "biling")
	check(exitFailed, "", `topic "order" does not exist`, "--topic", "order")
	if !maps.Equal(before, storetest.Tree(t, dir)) {
		t.Error("files have changed")
	}
}
