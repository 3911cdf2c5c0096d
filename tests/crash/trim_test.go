package crash_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// trimJob appends to queue 0, trims all but the newest messages, and frees segments, until it is killed.
func trimJob(t *testing.T, _ *plan, s *warmlog.Store, report func(string, ...any)) {
	ctx := context.Background()
	end, _ := s.QueueEnd(ctx, crashTopic, 0) // 0 in a new store
	for {
		for range 40 {
			_, err := s.Append(ctx, crashMessage(0, end))
			must(t, err)
			end++
		}
		must(t, s.Trim(ctx, crashTopic, 0, end-10))
		report("N trimmed %d", end-10)
		_, err := s.Retain(ctx)
		must(t, err)
	}
}

// trimmedBelow returns the offset of the last trim that a child has reported.
func (j *journal) trimmedBelow() (below int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, note := range j.notes {
		_, _ = fmt.Sscanf(note, "trimmed %d", &below) // other notes leave it
	}
	return below
}

// hasTrim checks that a store has a trim of trimJob or a later one, and exactly the messages that this has left.
func hasTrim(t *testing.T, p plan, below int64) {
	t.Helper()
	s := storetest.Create(t, p.Dir, p.options())
	low, end, err := s.QueueBounds(t.Context(), crashTopic, 0)
	if err != nil || low < below || end < low+10 {
		t.Fatalf("after a trim below %d the queue has %d to %d: %v", below, low, end, err)
	}
	if got := storetest.Drain(t, s, crashTopic, 0, low).Offsets; int64(len(got)) != end-low {
		t.Errorf("of %d to %d, a consumer gets %s", low, end, storetest.Short(got))
	}
	must(t, s.Close())
}

func TestTrimSurvivesAKillAndAPowerCut(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	storetest.Each(t, map[string]bool{"kill": false, "power cut": true}, func(t *testing.T, cutsPower bool) {
		rng, p := storetest.Chance(t), plan{Dir: t.TempDir(), Job: "trim"}
		var d *disk
		if cutsPower {
			d = newDisk(t, 64)
			p.Dir = filepath.Join(d.dir, "store")
		}
		var j journal
		for range storetest.Rounds(3) {
			c := j.start(t, p)
			waitfor.AtLeast(t, "the trims", 100, j.trimmedBelow)
			time.Sleep(time.Duration(rng.IntN(30_000)) * time.Microsecond)
			below := j.trimmedBelow()
			if cutsPower {
				after, image := p, d.cut(t)
				j.kill(c)
				dir := disktest.Mount(t, image)
				after.Dir = filepath.Join(dir, "store")
				hasTrim(t, after, below)
				disktest.Unmount(t, dir)
			} else {
				j.kill(c)
				hasTrim(t, p, j.trimmedBelow())
			}
			for _, err := range j.errors {
				t.Fatalf("the child: %s", err)
			}
		}
	})
}

// The first trim of a store needs a record and a new queue. It gets them from the reserve.
func TestTrimFreesAFullDisk(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	modes := map[string]warmlog.Durability{"written": warmlog.Written, "flushed": warmlog.Flushed}
	storetest.Each(t, modes, func(t *testing.T, d warmlog.Durability) {
		f := newFullDisk(t, d)
		defer func() { must(t, f.s.Close()) }()
		f.fillTo(fullSegment + 1<<20)
		storetest.FillDisk(t, f.s, f.disk)
		f.untilFull()
		var refusal error
		for refusal == nil { // down to less than a trim record
			_, refusal = f.s.Append(t.Context(), storetest.Message("orders", 0, 0, 1))
		}
		if !errors.Is(refusal, warmlog.ErrNoSpace) {
			t.Fatal(refusal)
		}
		for id := range int32(2) {
			end, err := f.s.QueueEnd(t.Context(), "orders", id)
			must(t, err)
			must(t, f.s.Trim(t.Context(), "orders", id, end))
		}
		f.retain()
		must(t, f.append(0))
	})
}

func TestMasterAndSlaveTrimAboveTheLimitOfRefusal(t *testing.T) {
	t.Parallel()
	ctx, mount := t.Context(), disktest.New(t, 64)
	o := warmlog.Options{SegmentSize: 1 << 20}
	master := storetest.Create(t, filepath.Join(mount, "master"), o)
	o.Role = getmessage.Slave
	slave := storetest.Create(t, filepath.Join(mount, "slave"), o)
	catchUp := func() {
		buf := make([]byte, 1<<20)
		for off := slave.Stats().Written; off < master.Stats().Written; off = slave.Stats().Written {
			n, err := parts.Of(master).ReadRaw(off, buf)
			must(t, err)
			must(t, parts.Of(slave).AppendRaw(ctx, off, buf[:n]))
		}
	}
	for off := range int64(300) {
		_, err := master.Append(ctx, storetest.Message("orders", 0, off, 10_000))
		must(t, err)
	}
	catchUp()
	both := []*warmlog.Store{master, slave}
	for _, s := range both {
		must(t, s.SetRetention(warmlog.Retention{RefuseAbove: 5}))
	}
	waitfor.True(t, "the refusal", func() bool {
		return !slices.ContainsFunc(both, func(s *warmlog.Store) bool { return parts.Of(s).Writable() == nil })
	})
	must(t, master.Trim(ctx, "orders", 0, 300))
	catchUp()
	for _, s := range both {
		if _, err := s.Retain(ctx); err != nil || len(s.Segments()) != 1 {
			t.Errorf("%d segments are left: %v", len(s.Segments()), err)
		}
	}
}
