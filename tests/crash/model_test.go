package crash_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"pgregory.net/rapid"
)

// pair is a leader and its follower on one disk.
type pair struct {
	t       testing.TB
	disk    string
	aside   string
	own     bool // the disk may be filled up
	filler  string
	clock   modelClock
	stores  [2]*modelStore
	leads   int // index of the leader
	records int
	// sendsTombstones is set if the follower gets them before their records, as from a release up to 0.5.
	sendsTombstones bool
}

func (p *pair) leader() *modelStore   { return p.stores[p.leads] }
func (p *pair) follower() *modelStore { return p.stores[1-p.leads] }

func (p *pair) any(t *rapid.T) *modelStore { return p.stores[rapid.IntRange(0, 1).Draw(t, "store")] }

var modelQueues = []modelQueue{{"orders", 0}, {"orders", 1}, {"payments", 0}, {"payments", 1}}

func (p *pair) queue(t *rapid.T) modelQueue { return rapid.SampledFrom(modelQueues).Draw(t, "queue") }

// room calls f with free disk space.
func (p *pair) room(f func()) {
	full := p.filler != ""
	p.empty()
	f()
	if full {
		p.fill()
	}
}

func (p *pair) fill() {
	if p.own && p.filler == "" {
		p.filler = disktest.Fill(p.t, p.disk)
	}
}

func (p *pair) empty() {
	if p.filler != "" {
		disktest.Free(p.t, p.filler)
		p.filler = ""
	}
}

// may fails the run after an error, except for a lack of disk space.
func (p *pair) may(err error) (done bool) {
	p.t.Helper()
	if p.filler != "" && noRoom(err) {
		return false
	}
	must(p.t, err)
	return true
}

func (p *pair) append(t *rapid.T) {
	m, q := p.leader(), p.queue(t)
	for _, body := range rapid.SliceOfN(rapid.IntRange(0, 1500), 1, 8).Draw(t, "bodies") {
		off := m.next[q]
		msg := storetest.Message(q.topic, q.id, off, body)
		msg.Keys = fmt.Sprint("k", off%7)
		r, err := m.store.Append(context.Background(), msg)
		if !p.may(err) {
			return
		}
		if r.QueueOffset != off {
			m.differs(p.t, "number", q, r.QueueOffset, off)
		}
		p.records++
		m.appended(modelRecord{
			modelQueue: q, seq: p.records, off: off, pos: r.PhysicalOffset, end: r.PhysicalOffset + int64(r.Size),
			time: p.clock.now.Load(), misdated: p.clock.wrong.Load(),
		})
	}
}

// replicate copies the leader's log to the follower, as a replication stream does. It can stop early on a full
// disk.
func (p *pair) replicate(t *rapid.T) {
	ctx := context.Background()
	from, to := p.leader(), p.follower()
	same, last := 0, int64(0) // common prefix
	theirs := from.log
	if len(to.log) > 0 {
		i, _ := slices.BinarySearchFunc(theirs, to.log[0].pos, func(r modelRecord, pos int64) int { return int(r.pos - pos) })
		theirs = theirs[i:]
	}
	for same < min(len(to.log), len(theirs)) && to.log[same].seq == theirs[same].seq {
		last = to.log[same].end
		same++
	}
	from.min = parts.Of(from.store).Ends().Min
	switch {
	case to.end == 0 && from.min == 0:
	case last < max(from.min, parts.Of(to.store).Ends().Min) || last == 0:
		if !p.may(parts.Of(to.store).StartOver(ctx)) {
			if p.reopen(to, false); parts.Of(to.store).Ends().Written != 0 { // else the start has completed it
				return
			}
		}
		to.log, to.end, to.min = nil, 0, 0
		clear(to.bad)
		clear(to.deleted)
		clear(to.unrecorded)
		clear(to.next)
	case to.end > last && (same < len(to.log) || to.end > from.end || same < len(theirs) && theirs[same].pos < to.end):
		if !p.may(parts.Of(to.store).Truncate(ctx, last)) {
			p.reopen(to, false)
			if parts.Of(to.store).Ends().Written != last {
				return
			}
		}
		to.truncated(last)
	}
	if to.end == 0 {
		to.end = from.min
	}
	if to.follows = p.sendDeletions(from, to); !to.follows {
		return
	}
	buf := make([]byte, modelSegment)
	for to.end < from.end {
		n, err := parts.Of(from.store).ReadRaw(to.end, buf)
		must(t, err)
		whole := commitlog.CompleteRaw(to.end, buf[:n], modelSegment)
		err = parts.Of(to.store).AppendRaw(ctx, to.end, buf[:whole])
		end := parts.Of(to.store).Ends().Written
		for _, r := range from.log {
			if r.pos >= to.end && r.end <= end {
				to.appended(r)
			}
		}
		to.end = end
		if len(from.bad) > 0 && errors.Is(err, warmlog.ErrCorrupt) || !p.may(err) {
			return
		}
	}
}

// sendDeletions passes the leader's deletions to the follower, and reports whether the follower stored them.
func (p *pair) sendDeletions(from, to *modelStore) bool {
	var news []warmlog.Deletion
	for _, d := range from.store.Deletions() {
		q := modelQueue{d.Topic, d.QueueID}
		if !p.sendsTombstones {
			d.Position = from.unrecorded[q]
		}
		if d.Position >= to.end && d.Position > to.deleted[q] {
			news = append(news, d)
		}
	}
	if !p.may(parts.Of(to.store).ApplyDeletions(news)) {
		return false
	}
	for _, d := range news {
		q := modelQueue{d.Topic, d.QueueID}
		to.deleted[q], to.unrecorded[q], to.next[q] = d.Position, d.Position, 0
	}
	return true
}

// changeRoles promotes the follower, which may lack the end of the log. A former leader truncates its log first:
// otherwise deletions that only the new leader knows would be lost.
func (p *pair) changeRoles(t *rapid.T) {
	ctx, from, to := context.Background(), p.leader(), p.follower()
	if !to.follows {
		p.replicate(t)
	}
	if !to.follows || !p.sendDeletions(from, to) {
		return
	}
	from.follows = false
	must(p.t, from.store.SetRole(ctx, getmessage.Slave))
	if !p.may(to.store.SetRole(ctx, getmessage.Master)) { // it has to change deletions beyond its end
		must(p.t, from.store.SetRole(ctx, getmessage.Master))
		return
	}
	from.o.Role, to.o.Role = getmessage.Slave, getmessage.Master
	to.truncated(to.end) // moves tombstones beyond the end back
	p.leads = 1 - p.leads
}

// reopen closes or kills a store, corrupts files and opens it again.
func (p *pair) reopen(m *modelStore, killed bool, corruption ...func()) {
	p.t.Helper()
	if killed {
		m.kill(p.t, p.aside, p.room)
	} else if err := m.store.Close(); err != nil && !errors.Is(err, warmlog.ErrFailed) {
		p.may(err)
	}
	for _, one := range corruption {
		p.room(one) // a bit in a hole of a file needs a block
	}
	m.open(p.t)
}

// restart reopens a store with random faults.
func (p *pair) restart(t *rapid.T) {
	m, killed := p.any(t), rapid.Bool().Draw(t, "killed")
	var corruption []func()
	for _, name := range rapid.SliceOfNDistinct(rapid.SampledFrom(modelCorruptionNames), 0, 3, rapid.ID).Draw(t, "damage") {
		at := rapid.Int64Range(0, 1<<20).Draw(t, "at")
		corruption = append(corruption, func() { modelCorruption[name](p.t, m, at) })
	}
	p.reopen(m, killed, corruption...)
}

func (p *pair) delete(t *rapid.T) {
	m, q := p.leader(), p.queue(t)
	if rapid.Bool().Draw(t, "topic") {
		q.id = -1
	}
	known := slices.ContainsFunc(m.store.Queues(), func(n consumequeue.Named) bool { return n.Topic == q.topic && (q.id < 0 || n.ID == q.id) })
	var err error
	if q.id < 0 {
		err = m.store.DeleteTopic(context.Background(), q.topic)
	} else {
		err = m.store.DeleteQueue(context.Background(), q.topic, q.id)
	}
	if !known && errors.Is(err, warmlog.ErrUnknownQueue) {
		return
	}
	p.may(err)
	if end := parts.Of(m.store).Ends().Written; end > m.end {
		p.records++
		r := modelRecord{seq: p.records, end: end, time: p.clock.now.Load(), misdated: p.clock.wrong.Load()}
		r.pos = max(m.end, end-end%modelSegment)
		for _, d := range m.store.Deletions() {
			if d.Position == end {
				r.deletes = append(r.deletes, modelQueue{d.Topic, d.QueueID})
			}
		}
		m.appended(r)
	}
}

// underConsumers calls do while consumers read both stores. added means that do only appends.
func (p *pair) underConsumers(added bool, do func()) {
	var stop atomic.Bool
	var group sync.WaitGroup
	var saw [2]error
	for i, m := range p.stores {
		if len(m.bad) > 0 { // Get returns corrupt records, as it does not verify checksums
			continue
		}
		store := m.store
		group.Go(func() { saw[i] = m.consume(store, modelQueues, &stop, added) })
	}
	defer func() { // also if the run ends here
		stop.Store(true)
		group.Wait()
	}()
	do()
	stop.Store(true)
	group.Wait()
	must(p.t, errors.Join(saw[:]...))
}

// Random sequences of operations and faults on a leader and its follower: full disks, kills, wrong clocks,
// corrupt files, truncations. The stores must have exactly the messages that the model expects.
func TestModelOfFaults(t *testing.T) {
	t.Parallel()
	checks := flag.Lookup("rapid.checks")
	fixed := checks.Value.String() == checks.DefValue
	if seed := flag.Lookup("rapid.seed"); fixed && seed.Value.String() == seed.DefValue {
		must(t, seed.Value.Set("1")) // with -rapid.checks the sequences are new each time
	}
	run := func(name string, n int, disk func(*testing.T) string) {
		if testing.Short() {
			n = n/4 + 1
		}
		t.Run(name, func(t *testing.T) {
			if fixed {
				must(t, checks.Value.Set(fmt.Sprint(n)))
			}
			modelFaults(t, disk(t), name == "full disk")
		})
	}
	run("directory", 40, func(t *testing.T) string { return t.TempDir() })
	run("full disk", 5, func(t *testing.T) string { return disktest.New(t, 8) }) // syncs are slower there
}

func modelFaults(t *testing.T, disk string, own bool) {
	aside := t.TempDir()
	rapid.Check(t, func(rt *rapid.T) {
		ctx := context.Background()
		p := &pair{t: asTB(rt, t), disk: disk, own: own, aside: filepath.Join(aside, "killed")}
		p.sendsTombstones = rapid.Bool().Draw(rt, "sends tombstones")
		p.clock.now.Store(1_700_000_000_000)
		for i, role := range []getmessage.Role{getmessage.Master, getmessage.Slave} {
			d := rapid.SampledFrom([]warmlog.Durability{warmlog.Written, warmlog.Flushed}).Draw(rt, "durability")
			p.stores[i] = newModelStore(filepath.Join(disk, fmt.Sprint("store", i)), d, role, &p.clock)
			p.stores[i].open(p.t)
		}
		defer func() {
			p.empty()
			for _, m := range p.stores {
				_ = m.store.Close()
				must(t, os.RemoveAll(m.dir))
			}
		}()
		actions := map[string]func(*rapid.T){
			"append":     p.append,
			"replicate":  p.replicate,
			"checkpoint": func(t *rapid.T) { p.may(p.any(t).store.Checkpoint(ctx)) },
			"retain": func(t *rapid.T) {
				_, err := p.any(t).store.Retain(ctx)
				p.may(err)
			},
			"delete":       p.delete,
			"change roles": p.changeRoles,
			"restart":      p.restart,
			"full disk":    func(t *rapid.T) { p.fill() },
			"room":         func(t *rapid.T) { p.empty() },
			"read-only store": func(t *rapid.T) {
				m := p.any(t)
				o := m.o
				o.ReadOnly = true
				reader, err := warmlog.Open(m.dir, o)
				must(p.t, err)
				defer reader.Close()
				m.compare(p.t, reader)
			},
			"time passes": func(t *rapid.T) { p.clock.now.Add(rapid.Int64Range(0, 40).Draw(t, "hours") * time.Hour.Milliseconds()) },
			"clock": func(t *rapid.T) {
				const year = 365 * 24 * time.Hour
				p.clock.set(rapid.SampledFrom([]time.Duration{0, time.Minute, -30 * time.Minute, 2 * year, -2 * year, 20 * year}).Draw(t, "wrong by"))
			},
		}
		for name, action := range actions {
			actions[name] = func(t *rapid.T) { p.underConsumers(name == "append" || name == "checkpoint", func() { action(t) }) }
		}
		actions[""] = func(t *rapid.T) {
			for _, m := range p.stores {
				m.check(p.t)
				m.verify(p.t)
			}
		}
		rt.Repeat(actions)
		for _, m := range p.stores {
			m.verify(p.t)
		}
	})
}
