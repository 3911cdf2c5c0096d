package crash_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// runMessage returns a message whose body has its offset and the run of the store that appended it.
func runMessage(life string, off int64) *message.Message {
	return &message.Message{Topic: crashTopic, Body: fmt.Appendf(nil, "%s run, message %d", life, off), Keys: fmt.Sprint("key", off)}
}

// alwaysFlushed is the number of messages that the child appends as Flushed in any store.
const alwaysFlushed = 2

// consumeJob is the child of cutWhileFlushing. It appends messages, and reads all visible ones by offset, by key
// and in physical order. It reports
//
//	N seen way offset physical body   a message was read
//	N round offset                    all readers have looked since this append began
func consumeJob(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	ctx := context.Background()
	var begun atomic.Int64
	begun.Store(-1)
	var group sync.WaitGroup
	group.Go(func() {
		for off := int64(0); ; off++ {
			d := warmlog.StoreDefault
			if off < alwaysFlushed {
				d = warmlog.Flushed
			}
			begun.Store(off)
			r, err := storetest.PutOne(ctx, s, d, runMessage("first", off))
			if err != nil {
				report("E append %d: %v", off, err)
				return
			}
			report("A 0 %d %d 1", r.QueueOffset, r.PhysicalOffset)
			time.Sleep(time.Duration(p.Pause) * time.Microsecond)
		}
	})
	seen := map[string]bool{}
	reported := int64(-1)
	see := func(way string, v *message.View) {
		line := fmt.Sprintf("N seen %s %d %d %s", way, v.QueueOffset(), v.PhysicalOffset(), v.Body())
		if !seen[line] {
			seen[line] = true
			report("%s", line)
		}
	}
	var b getmessage.Batch
	defer b.Release()
	next, from := int64(0), int64(0)
	for { // until it is killed
		last := begun.Load()
		if err := s.Get(ctx, &getmessage.Request{Topic: crashTopic, Offset: next}, &b); err != nil {
			t.Error(err)
		}
		for _, v := range b.Records() {
			see("offset", &v)
			next = v.QueueOffset() + 1
		}
		if last >= 0 {
			found, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: crashTopic, Key: fmt.Sprint("key", last)})
			if err != nil {
				t.Error(err)
				return
			}
			for _, pos := range found.Offsets {
				for v, err := range s.Records(ctx, pos) {
					if err != nil {
						t.Error(err)
						return
					}
					see("key", v)
					break
				}
			}
		}
		for v, err := range s.Records(ctx, from) {
			if err != nil {
				t.Error(err)
				return
			}
			see("log", v)
			from = v.PhysicalOffset()
		}
		if last > reported {
			reported = last
			report("N round %d", last)
		}
	}
}

// sightings are the messages of queue 0 that readers saw, by offset.
type sightings map[int64]string

// see records a message. Two different messages at one offset are an error.
func (s sightings) see(t *testing.T, off int64, body string) {
	t.Helper()
	if before, ok := s[off]; ok && before != body {
		t.Errorf("offset %d was %q and is %q", off, before, body)
	}
	s[off] = body
}

// progress returns the offset that a consumer of these messages has committed.
func (s sightings) progress() (next int64) {
	for off := range s {
		next = max(next, off+1)
	}
	return next
}

// cutWhileFlushing starts a child with slow syncs and cuts the power during one, after all readers have looked
// again. It returns what they saw, and the store on the disk after the cut.
func cutWhileFlushing(t *testing.T, flushed bool) (sightings, plan) {
	path := strace(t)
	d := newDisk(t, 64)
	p := plan{Dir: filepath.Join(d.dir, "store"), Flushed: flushed, Job: "consume", Pause: 2000}
	var j journal
	// -D: the started process is the child itself, so that a kill hits it.
	c := j.start(t, p, path, "-D", "-f", "--seccomp-bpf", "-o", os.DevNull, "-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=500000")
	defer j.kill(c)
	var seen sightings
	waitfor.State(t, "a read during a sync", func() (string, bool) {
		j.mustRun(c)
		var round, acked int64
		seen, round, acked = j.consumed()
		early := round < alwaysFlushed || flushed && acked >= round // one of the first messages, or not during a sync
		return fmt.Sprintf("round %d, acknowledged %d", round, acked), !early
	})
	p.Dir = filepath.Join(disktest.Mount(t, d.cut(t)), "store")
	return seen, p
}

// consumed returns the child's reports: the messages that it saw, the last append for which all readers have
// looked, and the last acknowledged one.
func (j *journal) consumed() (seen sightings, round, acked int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	seen, round, acked = sightings{}, -1, -1
	for _, note := range j.notes {
		if rest, ok := strings.CutPrefix(note, "seen "); ok {
			var way string
			var off, pos int64
			if n, _ := fmt.Sscanf(rest, "%s %d %d", &way, &off, &pos); n == 3 {
				seen[off] = strings.SplitN(rest, " ", 4)[3]
			}
		} else {
			_, _ = fmt.Sscanf(note, "round %d", &round)
		}
	}
	for _, a := range j.acks {
		acked = max(acked, a.off)
	}
	return seen, round, acked
}

// afterPowerCut opens a store after a power cut, calls check with the end of queue 0, and appends messages.
func afterPowerCut(t *testing.T, p plan, check func(s *warmlog.Store, end int64)) {
	ctx := context.Background()
	s, err := warmlog.Open(p.Dir, p.options())
	must(t, err)
	defer func() { must(t, s.Close()) }()
	_, end, err := s.QueueBounds(ctx, crashTopic, 0)
	must(t, err)
	t.Logf("on the disk up to %d", end)
	check(s, end)
	for off := end; off < end+5; off++ {
		if r, err := s.Append(ctx, runMessage("second", off)); err != nil || r.QueueOffset != off {
			t.Errorf("appended at %d, want %d: %v", r.QueueOffset, off, err)
		}
	}
	must(t, s.Dispatch(ctx))
}

// The power is cut during a slow sync. No reader has seen a message that was not on disk. So no offset ever has
// two messages, and a consumer that continues from its progress misses none.
func TestFlushedStoreHidesUnsyncedMessages(t *testing.T) {
	t.Parallel()
	seen, p := cutWhileFlushing(t, true)
	if len(seen) < alwaysFlushed {
		t.Errorf("the readers saw %d messages", len(seen))
	}
	progress := seen.progress()
	afterPowerCut(t, p, func(_ *warmlog.Store, end int64) {
		if progress > end {
			t.Errorf("readers saw %d messages, %d are on disk", progress, end)
		}
	})
	s := storetest.Open(t, p.Dir, warmlog.Options{})
	last := int64(-1)
	for v, err := range s.Messages(context.Background(), crashTopic, 0, 0) {
		must(t, err)
		seen.see(t, v.QueueOffset(), string(v.Body()))
		last = v.QueueOffset()
	}
	if last < progress+4 {
		t.Errorf("last message %d; the consumer was at %d before 5 more", last, progress)
	}
	second := 0
	for off, body := range seen {
		if strings.HasPrefix(body, "second") {
			if second++; off < progress {
				t.Errorf("offset %d, which was consumed, is %q", off, body)
			}
		}
	}
	if second != 5 {
		t.Errorf("%d messages of the second run, want 5", second)
	}
}

// In a Written store consumers can have read messages that a power cut removes. A pull above the new end returns
// OffsetOverflowBadly with the end, instead of an empty result or another message.
func TestConsumerAheadOfLogAfterPowerCut(t *testing.T) {
	t.Parallel()
	seen, p := cutWhileFlushing(t, false)
	progress := seen.progress()
	afterPowerCut(t, p, func(s *warmlog.Store, end int64) {
		if end >= progress {
			t.Skip("needs a less busy machine: all was written back before the cut")
		}
		if end < alwaysFlushed {
			t.Errorf("%d messages, %d were acknowledged as flushed", end, alwaysFlushed)
		}
		var b getmessage.Batch
		for _, at := range []int64{end + 1, progress, progress + 1000} {
			must(t, s.Get(context.Background(), &getmessage.Request{Topic: crashTopic, Offset: at}, &b))
			if at > end && (b.Status != getmessage.OffsetOverflowBadly || b.NextOffset != end || b.MaxOffset != end || len(b.Records()) > 0) {
				t.Errorf("a pull at %d: %v, next %d, max %d; the queue ends at %d", at, b.Status, b.NextOffset, b.MaxOffset, end)
			}
		}
		for off := range end { // the remaining messages are those that were seen
			must(t, s.Get(context.Background(), &getmessage.Request{Topic: crashTopic, Offset: off}, &b))
			for _, v := range b.Records() {
				seen.see(t, v.QueueOffset(), string(v.Body()))
			}
		}
		b.Release()
	})
}
