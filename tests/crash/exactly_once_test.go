package crash_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/oncetest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// oncePlan is the work of a child whose writers compete for unique keys and expected ends.
type oncePlan struct {
	Term int
	Seed uint64
	From oncetest.Resumption
}

// onceJob runs six writers until the child is killed. Its notes are the events of their workload.
func onceJob(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	w := oncetest.NewWorkload(p.Once.Seed, p.Once.From, func(e oncetest.Event) {
		line, err := json.Marshal(e)
		isRefused := e.Answer != nil && e.Answer.Outcome == oncetest.Refused && !e.Answer.IsCanceled
		if err != nil || isRefused {
			report("X %s: %v", line, err)
		}
		report("N %s", line)
	})
	term, err := w.Begin(p.Once.Term, s)
	must(t, err)
	var writers sync.WaitGroup
	for range 6 {
		writers.Go(func() {
			for range 500 { // bounds the history if the parent is late
				w.Step(term)
			}
		})
	}
	writers.Wait()
	select {}
}

// onceRun is a store that several children write, one after the other.
type onceRun struct {
	oncetest.History
	t      *testing.T
	random *rand.Rand
	plan   plan
	kills  int
}

// writeAndKill kills a child while its writers run.
func (r *onceRun) writeAndKill() {
	r.kills++
	r.plan.Job, r.plan.Once = "once", &oncePlan{r.kills, r.random.Uint64(), r.Resume()}
	var j journal
	c := j.start(r.t, r.plan)
	added := 0
	addEvents := func() int {
		j.mu.Lock()
		defer j.mu.Unlock()
		for ; added < len(j.notes); added++ {
			var e oncetest.Event
			must(r.t, json.Unmarshal([]byte(j.notes[added]), &e))
			r.Add(e)
		}
		return r.Counts().Appends
	}
	waitfor.AtLeast(r.t, "the number of appends", addEvents()+20+r.random.IntN(200), func() int {
		j.mustRun(c)
		return addEvents()
	})
	j.kill(c)
	addEvents()
	for _, err := range j.errors {
		r.t.Errorf("the child: %s", err)
	}
}

// isComplete reports whether the history has all that its faults can cause.
func (r *onceRun) isComplete() bool {
	c := r.Counts()
	return c.Covers() && c.Unanswered > 0 && (c.Lost > 0 || !r.OnlyFlushed)
}

// repeat repeats a fault a number of times, and then until the history is complete. It checks the history.
func (r *onceRun) repeat(n int, fault func()) {
	for round := 0; (round < n || !r.isComplete()) && !r.t.Failed(); round++ {
		if round == 100 {
			r.t.Errorf("the history is incomplete after %d faults", round)
		}
		fault()
	}
	s, err := warmlog.Open(r.plan.Dir, r.plan.options())
	must(r.t, err)
	defer func() { must(r.t, s.Close()) }()
	r.Finish(r.t, s)
}

var bothDurabilities = map[string]bool{"written": false, "flushed": true}

// Writers that compete for keys and ends are killed, and the next process retries their appends.
func TestAppendsHappenOnceThroughKills(t *testing.T) {
	t.Parallel()
	storetest.Each(t, bothDurabilities, func(t *testing.T, flushed bool) {
		random := storetest.Chance(t)
		for range storetest.Rounds(long.Rounds(t, 1)) {
			r := &onceRun{t: t, random: random, plan: plan{Dir: t.TempDir(), Flushed: flushed}}
			r.repeat(6, r.writeAndKill)
		}
	})
}

// The same holds for Flushed appends if the power is cut, also for those that are duplicates of Written ones. Keys and
// ends of lost records are free again.
func TestAppendsHappenOnceThroughPowerCuts(t *testing.T) {
	t.Parallel()
	storetest.Each(t, bothDurabilities, func(t *testing.T, flushed bool) {
		random, d := storetest.Chance(t), newDisk(t, 96)
		for range storetest.Rounds(long.Rounds(t, 1)) {
			r := &onceRun{t: t, random: random, plan: plan{Dir: filepath.Join(d.dir, "store"), Flushed: flushed}}
			r.OnlyFlushed = !flushed
			r.repeat(3, func() {
				for range 1 + random.IntN(2) { // the second process finds records that are not synced
					r.writeAndKill()
				}
				d.reboot(t)
				r.plan.Dir = filepath.Join(d.dir, "store")
			})
			must(t, os.RemoveAll(r.plan.Dir))
		}
	})
}

// A batch that a full disk refuses takes neither its key nor its end, and a stored one keeps both.
func TestBatchKeyOnAFullDisk(t *testing.T) {
	t.Parallel()
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		disk := disktest.New(t, 64)
		s := storetest.Create(t, filepath.Join(disk, "store"), warmlog.Options{
			SegmentSize: 1 << 20, IndexEntries: 1000, Durability: d, Deduplication: oncetest.Deduplication,
		})
		put := func(end int64) ([]warmlog.Appended, error) {
			o := warmlog.PutOptions{UniqueKey: fmt.Sprint("batch-", end), ExpectedEnd: &end}
			outbox := &message.Message{Topic: "outbox", Body: fullBody}
			return s.Put(t.Context(), o, &message.Message{Topic: "orders"}, outbox)
		}
		_, err := put(0)
		must(t, err)
		filler, refused := disktest.Fill(t, disk), int64(0)
		for err == nil {
			refused++
			_, err = put(refused)
		}
		if !errors.Is(err, warmlog.ErrNoSpace) {
			t.Fatal(err)
		}
		if placed, err := put(0); !errors.Is(err, warmlog.ErrNoSpace) && (err != nil || !placed[1].Duplicate) {
			t.Fatal(placed, err)
		}
		disktest.Free(t, filler)
		for end := range refused + 1 {
			placed := waitfor.State(t, "space", func() ([]warmlog.Appended, bool) {
				placed, err := put(end)
				return placed, !errors.Is(err, warmlog.ErrNoSpace)
			})
			if len(placed) != 2 || placed[1].QueueOffset != end || placed[1].Duplicate != (end < refused) {
				t.Fatalf("batch %d of %d: %+v", end, refused, placed)
			}
		}
	})
}

// reboot cuts the power of a disk that is not in use, and mounts what is left at another directory.
func (d *disk) reboot(t *testing.T) {
	t.Helper()
	left := d.cut(t)
	disktest.Unmount(t, d.dir)
	must(t, os.Remove(d.image))
	if out, err := exec.Command("mv", left, d.image).CombinedOutput(); err != nil { // keeps the holes
		t.Fatalf("%v: %s", err, out)
	}
	d.dir = disktest.Mount(t, d.image)
}
