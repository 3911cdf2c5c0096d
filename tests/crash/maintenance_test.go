package crash_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

// withOldMessages prepares a store whose segment ageStep rolls, but does not delete.
func withOldMessages(t *testing.T, p *plan) []acknowledged {
	o := p.options()
	o.Clock = func() time.Time { return time.Now().Add(-15 * time.Hour) }
	s := storetest.Create(t, p.Dir, o)
	r, err := s.Append(t.Context(), crashMessage(0, 0))
	must(t, errors.Join(err, s.Close()))
	return []acknowledged{{0, 0, r.PhysicalOffset, true}}
}

func ageStep(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	must(t, s.SetRetention(warmlog.Retention{MaxAge: 24 * time.Hour}))
	if expireStep(t, p, s, report); len(s.Segments()) != 2 {
		report("E the segment was not rolled")
	}
	appendStep(t, p, s, report)
}

func withBackup(t *testing.T, p *plan) []acknowledged {
	s, acks := fillStep(t, p, 21)
	must(t, errors.Join(s.Snapshot(t.Context(), p.Dir+".copy"), s.Close()))
	return acks
}

func backupStep(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	var err error
	storetest.Await(t, "no child process has inherited a lock", func() bool {
		err = s.Snapshot(t.Context(), p.Dir+".copy")
		return !errors.Is(err, warmlog.ErrInUse)
	})
	if err != nil {
		report("E snapshot: %v", err)
	}
}

// checkBackup checks that a complete snapshot is left, and that the next one succeeds.
func checkBackup(t *testing.T, p *plan, s *warmlog.Store) {
	if s.Dir() != p.Dir {
		return
	}
	left := p.Dir + ".copy"
	if _, err := os.Stat(left); err != nil { // killed between the renames
		left += ".partial/old"
	}
	storetest.Whole(t, storetest.Open(t, left, warmlog.Options{}), crashTopic, 2, 7)
	backupStep(t, p, s, t.Fatalf)
	storetest.Whole(t, storetest.Open(t, p.Dir+".copy", warmlog.Options{}), crashTopic, 2, 7)
}

const timerTopic = "timers"

func openScheduler(t *testing.T, s *warmlog.Store) *schedule.Scheduler {
	scheduler, err := schedule.Open(s, schedule.Options{})
	must(t, err)
	return scheduler
}

// withTimers prepares a store whose first segment has three messages that are due, and three that wait. The file
// DIR.timers has the IDs of the latter.
func withTimers(t *testing.T, p *plan) []acknowledged {
	o := p.options()
	o.Clock = func() time.Time { return time.Now().Add(-2 * time.Hour) }
	s := storetest.Create(t, p.Dir, o)
	scheduler := openScheduler(t, s)
	var ids []any
	for i := range int64(6) {
		id, err := scheduler.At(t.Context(), storetest.Message(timerTopic, 0, i, 50), s.Now().Add(time.Duration(1+i/3*24)*time.Hour))
		must(t, err)
		ids = append(ids, id)
	}
	for off := range int64(36) {
		_, err := s.Append(t.Context(), crashMessage(0, off))
		must(t, err)
	}
	must(t, errors.Join(s.Close(), os.WriteFile(p.Dir+".timers", fmt.Append(nil, ids[3:]...), 0o644)))
	return nil
}

func compactStep(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	openScheduler(t, s)
	must(t, s.SetRetention(warmlog.Retention{MaxBytes: 12 << 10}))
	if expireStep(t, p, s, report); s.Stats().Min == 0 {
		report("E no segment was deleted")
	}
}

func checkTimers(t *testing.T, p *plan, s *warmlog.Store) {
	scheduler := openScheduler(t, s)
	defer scheduler.Close()
	scheduler.Wake()
	storetest.Whole(t, s, timerTopic, 0, 3)
	text, err := os.ReadFile(p.Dir + ".timers")
	must(t, err)
	var ids [3]schedule.ID
	_, err = fmt.Sscan(string(text), &ids[0], &ids[1], &ids[2])
	must(t, err)
	for _, id := range ids {
		_, err := scheduler.Message(t.Context(), id)
		must(t, err)
	}
}

// The power is cut after a Written store has deleted the segment of waiting messages, and after an Ack in a Flushed one.
func TestPowerCutKeepsTimersAndAcks(t *testing.T) {
	t.Parallel()
	d, ctx := newDisk(t, 32), t.Context()
	p := plan{Dir: filepath.Join(d.dir, "timers"), SegmentSize: 4 << 10}
	withTimers(t, &p)
	compactStep(t, &p, storetest.Create(t, p.Dir, p.options()), t.Errorf)

	open := func(disk string) (*warmlog.Store, *group.Group) {
		s := storetest.Create(t, filepath.Join(disk, "jobs"), warmlog.Options{Durability: warmlog.Flushed})
		g, err := group.Open(openScheduler(t, s), "g", group.Options{Topics: []string{"jobs"}})
		must(t, err)
		return s, g
	}
	s, g := open(d.dir)
	storetest.Append(t, s, "jobs", 0, 0, 3)
	var b group.Batch
	must(t, g.Pull(ctx, 3, &b))
	b.Release()
	must(t, errors.Join(g.Forward(ctx, b.Leases[0], &message.Message{Topic: "out"}), g.Ack(ctx, b.Leases[1])))

	after := disktest.Mount(t, d.cut(t))
	checkTimers(t, &p, storetest.Create(t, filepath.Join(after, "timers"), p.options()))
	_, g = open(after)
	for i, want := range []error{group.ErrStale, group.ErrStale, nil} {
		if err := g.Ack(ctx, b.Leases[i]); !errors.Is(err, want) {
			t.Errorf("lease %d: error %v, want %v", i, err, want)
		}
	}
}
