package model_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

type step struct {
	name   string
	weight int
	take   func(*run, dice)
}

var commonSteps = []step{
	{"produce", 20, (*run).produce},
	{"fill", 4, (*run).fill},
	{"consume", 18, (*run).consume},
	{"answer leases", 5, (*run).answerLeases},
	{"cancel", 3, (*run).cancel},
	{"time passes", 10, (*run).passTime},
	{"set the clock", 4, (*run).setClockWrong},
	{"retain", 10, func(r *run, _ dice) { r.retain() }},
	{"change limits", 2, func(r *run, d dice) { r.setLimits(r.config.drawLimits(d)) }},
	{"checkpoint", 2, func(r *run, _ dice) { r.may("Checkpoint", r.store.Checkpoint(r.t.Context())) }},
	{"delete a topic", 2, (*run).deleteTopic},
	{"snapshot", 2, (*run).snapshot},
	{"restart", 4, (*run).restart},
	{"kill", 6, (*run).planKill},
	{"crowd the disk", 2, (*run).crowdAndReopen},
	{"clear the disk", 6, func(r *run, _ dice) { r.clear() }},
	{"drain", 1, (*run).drain},
}

// steps returns the steps that a configuration allows.
func (c *config) steps() []step {
	all := slices.Clone(commonSteps)
	if c.Trims {
		all = append(all, step{"trim", 12, (*run).trimSome})
	}
	if c.TopicAges {
		all = append(all, step{"change ages", 3, (*run).changeAges}, step{"outlive", 2, (*run).outliveSome})
	}
	if c.hasUniqueKeys() {
		all = append(all, step{"retry", 12, (*run).retry}, step{"outlive keys", 1, (*run).outliveKeys})
	}
	if c.WrongClocks {
		all = append(all, step{"a wrong moment", 8, (*run).produceAtWrongTime})
	}
	if c.IsAboutTime {
		all = slices.DeleteFunc(all, func(s step) bool { return slices.Contains(diskSteps, s.name) })
		all = append(all,
			step{"a wrong moment", 10, (*run).produceAtWrongTime}, step{"set the clock", 8, (*run).setClockWrong},
			step{"correct the clock", 8, func(r *run, _ dice) { r.setClock(0, 0) }},
			step{"retain", 10, func(r *run, _ dice) { r.retain() }})
	}
	return all
}

// diskSteps are the steps that fill or free the disk.
var diskSteps = []string{"fill", "crowd the disk", "clear the disk", "drain"}

func (c *config) drawStep(d dice) step {
	var all []step
	for _, s := range c.steps() {
		all = append(all, slices.Repeat([]step{s}, s.weight)...)
	}
	return pick(d, all...)
}

// takeSteps continues the run after its last step. The final drain is repeated after a kill.
func (r *run) takeSteps(seed uint64, skipped func(step int) bool) {
	last, c := r.model.step, r.config
	r.open(r.model.limits, newDice(seed, -last).percent(50))
	for n := min(last+1, c.Steps+2); n <= c.Steps+2; n++ {
		d := newDice(seed, n)
		s := c.drawStep(d)
		switch {
		case n == c.Steps+2:
			s = step{name: "drain", take: (*run).drain}
		case skipped(n):
			continue
		case n == c.Steps+1:
			s = step{name: "fill", take: (*run).fill}
		}
		r.add(event{Kind: stepBegins, Step: n, Text: s.name})
		s.take(r, d)
		r.compare(false)
	}
	r.compare(true)
	r.close()
	r.add(event{Kind: ended})
}

func (r *run) limits() limits { return look(r, func(m *model) limits { return m.limits }) }

func (r *run) produce(d dice) {
	for range pick(d, 1, 5, 30, 120) {
		r.send(r.drawOffers(d))
	}
}

// drawOffers returns a timer, a message with a delay level, or a batch of other messages.
func (r *run) drawOffers(d dice) []offer {
	offers := r.drawKeyless(d)
	for i := range offers {
		if r.config.hasUniqueKeys() && d.percent(80) {
			offers[i].Key = offers[i].ID
		}
	}
	return offers
}

func (r *run) drawKeyless(d dice) []offer {
	c, now := r.config, r.clock.Load()
	o := r.drawOffer(d, 0)
	switch n := d.IntN(100); {
	case n < c.TimerShare:
		o.Delay = time.Duration(d.Int64N(int64(pick(d, time.Second, time.Hour, 100*time.Hour))))
		o.Due = now + o.Delay.Milliseconds()
	case n < c.TimerShare+c.LevelShare:
		o.Level = 1 + d.IntN(len(delayLevels))
		o.Delay = delayLevels[o.Level-1]
		o.Due = now + o.Delay.Milliseconds()
	case d.percent(20):
		return []offer{o, r.drawOffer(d, 1), r.drawOffer(d, 2)}
	}
	return []offer{o}
}

// drawOffer returns the message at an index of the next batch.
func (r *run) drawOffer(d dice, index int) offer {
	return offer{
		ID:    workID(look(r, func(m *model) int { return len(m.works) }) + 1 + index),
		Queue: queueName{pick(d, topics[0], topics[0], topics[1], topics[2]), d.Int32N(r.config.Queues)},
		Body:  d.IntN(r.config.MaxBody),
	}
}

// send appends messages together, and reports whether they were accepted.
func (r *run) send(offers []offer) bool {
	ctx := r.t.Context()
	var messages []*message.Message
	for _, o := range offers {
		messages = append(messages, r.messageOf(o))
	}
	r.add(event{Kind: offered, Offers: offers})
	before := r.measureDisk()
	result := event{Kind: accepted}
	placed := make([]warmlog.Appended, 1)
	var err error
	switch o := offers[0]; {
	case o.Due > 0 && o.Level == 0:
		result.Timer, placed[0], err = r.scheduler.Append(ctx, messages[0], time.UnixMilli(o.Due))
	case len(offers) == 1:
		placed[0], err = r.store.Append(ctx, messages[0])
	default:
		placed, err = r.store.Put(ctx, warmlog.PutOptions{}, messages...)
	}
	if errors.Is(err, warmlog.ErrNoSpace) {
		r.checkRefusal(offers, before)
	}
	if err == nil {
		r.describeRetries(&result, offers, placed)
	}
	return r.answer("append", result, err)
}

// answer records the result of the last offers. success is their event if there is no error.
func (r *run) answer(what string, success event, err error) bool {
	if err != nil && !errors.Is(err, warmlog.ErrNoSpace) {
		r.must(what, err)
	}
	if !r.may(what, err) {
		r.add(event{Kind: refused})
		return false
	}
	r.add(success)
	return true
}

func (r *run) cancel(d dice) {
	timers := look(r, (*model).waitingWork)
	timers = slices.DeleteFunc(timers, func(w *work) bool { return w.timer == 0 })
	d.Shuffle(len(timers), func(i, j int) { timers[i], timers[j] = timers[j], timers[i] })
	for _, w := range timers[:min(len(timers), pick(d, 1, 20))] {
		if look(r, func(*model) fate { return w.fate }) != waiting {
			continue
		}
		r.add(event{Kind: cancelling, ID: w.ID})
		err := r.scheduler.Cancel(r.t.Context(), w.timer)
		r.scan()
		isLate := errors.Is(err, schedule.ErrNotWaiting) && look(r, func(*model) fate { return w.fate }) == delivered
		r.add(event{Kind: cancelled, ID: w.ID, OK: !isLate && r.may("Cancel", err)})
	}
}

// consume lets a group lease messages. It acknowledges most of them.
func (r *run) consume(d dice) {
	if len(r.config.Groups) == 0 {
		return
	}
	g := d.IntN(len(r.config.Groups))
	queues := look(r, func(m *model) []queueName { return m.queuesOf(g) })
	size, kept := pick(d, 1, 4, 32), pick(d, 0, 0, 10, 100)
	for range pick(d, 2, 10, 60) {
		leases, _ := r.take(g, pick(d, queues...), size)
		if d.percent(kept) {
			r.leases[g] = append(r.leases[g], leases...)
		} else if len(leases) > 0 {
			r.ack(g, leases...)
		}
	}
}

// take leases messages of a queue. isIdle reports that the queue has nothing for the group now.
func (r *run) take(g int, name queueName, size int) (leases []group.Lease, isIdle bool) {
	ctx := r.t.Context()
	var b group.Batch
	defer b.Release()
	err := r.group(g).TakeFrom(ctx, group.Request{Topic: name.Topic, QueueID: name.ID, Max: size}, &b)
	e := event{Kind: leased, Group: g, Queue: name, Lost: b.Lost, OK: err == nil}
	if r.config.Groups[g].DeadLetters { // they have no space set aside
		r.may("TakeFrom", err)
		r.may("Sync", r.group(g).Sync(ctx))
		r.scan()
	} else {
		r.must("TakeFrom", err)
	}
	if len(b.Corrupt) > 0 {
		r.must("TakeFrom", b.Corrupt[0])
	}
	for i, l := range b.Leases {
		r.checkLease(l, idOf(&b.Records()[i]))
		e.Offsets = append(e.Offsets, l.Offset)
	}
	if b.Lost > 0 {
		r.scan() // for the trim record
	}
	if len(b.Leases) > 0 || b.Lost > 0 {
		r.add(e)
	}
	isFirst := len(b.Leases) > 0 && !look(r, func(m *model) bool { return m.queue(name).readers[g].begun })
	if isFirst && r.may("Sync", r.group(g).Sync(ctx)) && !r.isUnsaved() {
		r.add(event{Kind: begun, Group: g, Queue: name, Offsets: e.Offsets[:1]})
	}
	return b.Leases, err == nil && len(b.Leases) == 0
}

// checkLease compares a leased message with the model.
func (r *run) checkLease(l group.Lease, id workID) {
	r.must("TakeFrom", look(r, func(m *model) error {
		q := m.queue(queueName{l.Topic, l.QueueID})
		if l.Offset >= int64(len(q.entries)) {
			if err := r.scanLocked(r.store); err != nil {
				return err
			}
		}
		if l.Offset >= int64(len(q.entries)) || q.entries[l.Offset].ID != id {
			return fmt.Errorf("the lease %+v has message %d, which is not at its offset", l, id)
		}
		if q.entries[l.Offset].isTrimmed(r.dispatched) {
			return fmt.Errorf("the lease %+v has a trimmed message", l)
		}
		return nil
	}))
}

// isUnsaved reports whether leases or acknowledgements are in memory only.
func (r *run) isUnsaved() bool {
	return storetest.Condition(r.store, warmlog.ProgressUnsaved, "") != nil
}

// ack acknowledges new leases of one queue, which needs no disk space.
func (r *run) ack(g int, leases ...group.Lease) {
	r.finish(g, leases, func() bool {
		r.must("Ack", r.group(g).Ack(r.t.Context(), leases...))
		return true
	})
}

// finish records a call that acknowledges messages if it returns true.
func (r *run) finish(g int, leases []group.Lease, call func() bool) {
	e := event{Kind: acking, Group: g, Queue: queueName{leases[0].Topic, leases[0].QueueID}}
	for _, l := range leases {
		e.Offsets = append(e.Offsets, l.Offset)
	}
	r.add(e)
	e.Kind, e.OK = acked, call()
	e.InMemory = r.isUnsaved()
	r.add(e)
	if !e.InMemory && look(r, func(m *model) bool { return len(m.unsaved) > 0 }) {
		r.add(event{Kind: saved})
	}
}

// answerLeases acknowledges, forwards, extends or abandons the leases that workers hold. They may be stale by now.
func (r *run) answerLeases(d dice) {
	ctx := r.t.Context()
	for g, leases := range r.leases {
		r.leases[g] = nil
		for _, l := range leases {
			if r.isFinishing(g, l) {
				continue
			}
			switch d.IntN(4) {
			case 0:
				r.finish(g, []group.Lease{l}, func() bool {
					err := r.group(g).Ack(ctx, l)
					if !errors.Is(err, group.ErrStale) {
						r.must("Ack", err)
					}
					return err == nil
				})
			case 1:
				r.finish(g, []group.Lease{l}, func() bool { return r.forward(g, l, r.drawOffer(d, 0)) })
			case 2:
				if _, err := r.group(g).Extend(ctx, l, pick(d, 0, ackWait)); !errors.Is(err, group.ErrStale) {
					r.may("Extend", err)
				}
			}
		}
	}
}

// isFinishing reports whether the message of a lease may have been acknowledged.
func (r *run) isFinishing(g int, l group.Lease) bool {
	return look(r, func(m *model) bool {
		return m.queue(queueName{l.Topic, l.QueueID}).entries[l.Offset].groups[g] != open
	})
}

func (r *run) forward(g int, l group.Lease, o offer) bool {
	r.add(event{Kind: offered, Offers: []offer{o}})
	err := r.group(g).Forward(r.t.Context(), l, r.messageOf(o))
	if errors.Is(err, group.ErrStale) {
		r.add(event{Kind: refused})
		return false
	}
	return r.answer("Forward", event{Kind: accepted}, err)
}

// setClock lets time pass, and sets the error of the clock.
func (r *run) setClock(passed, skew time.Duration) {
	now := look(r, func(m *model) int64 { return m.now }) + passed.Milliseconds()
	r.add(event{Kind: clockSet, Time: now, Skew: skew})
	r.clock.Store(now + skew.Milliseconds())
}

func (r *run) skew() time.Duration { return look(r, func(m *model) time.Duration { return m.skew }) }

func (r *run) passTime(d dice) {
	r.setClock(pick(d, time.Second, time.Minute, time.Minute, 2*time.Hour, 40*time.Hour), r.skew())
	if d.percent(70) {
		r.scheduler.Wake()
	}
}

func (r *run) setClockWrong(d dice) {
	if r.config.WrongClocks {
		r.setClock(0, pick(d, 0, pick(d, skews...)))
	}
}

// produceAtWrongTime lets the clock be wrong for a few messages. A check of retention may read that clock, and then
// has to trust it. So half of the steps suspend the ages.
func (r *run) produceAtWrongTime(d dice) {
	l, before, suspendsAges := r.limits(), r.skew(), d.percent(50)
	if suspendsAges {
		ageless := l
		ageless.MaxAge, ageless.TopicMaxAge = 0, nil
		r.setLimits(ageless)
	}
	r.setClock(0, pick(d, skews...))
	for range pick(d, 0, 1, 1, 5, 60) {
		r.send(r.drawOffers(d))
	}
	r.setClock(0, before)
	if suspendsAges {
		r.retain()
		r.setLimits(l)
	}
}

func (r *run) deleteTopic(d dice) {
	topic := pick(d, topics...)
	r.withoutKill(func() {
		r.add(event{Kind: deleting, Queue: queueName{Topic: topic}})
		err := r.store.DeleteTopic(r.t.Context(), topic)
		isDone := !errors.Is(err, warmlog.ErrUnknownQueue) && r.may("DeleteTopic", err)
		r.scan()
		r.add(event{Kind: deleted, Queue: queueName{Topic: topic}, OK: isDone})
	})
	for g := range r.leases {
		r.leases[g] = slices.DeleteFunc(r.leases[g], func(l group.Lease) bool { return l.Topic == topic })
	}
}

func (r *run) restart(d dice) {
	r.close()
	if !look(r, func(m *model) bool { return m.isCrowded }) {
		r.add(event{Kind: saved})
	}
	r.setClock(pick(d, 0, time.Minute, 120*time.Hour), r.skew())
	if d.percent(30) {
		r.setClockWrong(d)
	}
	r.open(r.limits(), d.percent(50))
}

func (r *run) crowdAndReopen(d dice) {
	r.crowd()
	switch d.IntN(3) {
	case 0:
		r.kill()
	case 1:
		r.restart(d)
	}
}

// crowd lets another file take all free space.
func (r *run) crowd() {
	if r.disk != "" {
		r.withoutKill(func() {
			r.add(event{Kind: crowded})
			disktest.Fill(r.t, r.disk)
		})
	}
}

func (r *run) clear() {
	if look(r, func(m *model) bool { return m.isCrowded }) {
		r.withoutKill(func() {
			disktest.Free(r.t, filepath.Join(r.disk, "filler"))
			r.add(event{Kind: cleared})
		})
	}
}

// snapshot copies the store to another disk. The copy must have the messages and the work of the history up to its end.
func (r *run) snapshot(dice) {
	ctx, dir := r.t.Context(), filepath.Join(r.t.TempDir(), "snapshot")
	defer os.RemoveAll(dir)
	r.scan()
	before, _ := r.store.Bounds()
	err := r.store.Snapshot(ctx, dir)
	if after, _ := r.store.Bounds(); err != nil && after > before { // retention has overtaken each attempt
		return
	}
	r.must("Snapshot", err)
	r.scan()
	reader, err := warmlog.Open(dir, warmlog.Options{ReadOnly: true})
	r.must("open the snapshot", err)
	_, end := reader.Bounds()
	r.must("close the snapshot", reader.Close())

	events := look(r, func(*model) []event { return slices.Clone(r.events) })
	isLater := func(e event) bool { return e.Kind == stored && e.Record.Physical >= end }
	if i := slices.IndexFunc(events, isLater); i >= 0 {
		events = events[:i]
	}
	restored := newRun(r.t, r.config, dir, events, io.Discard)
	restored.model.announced = look(r, func(m *model) int64 { return m.announced })
	restored.model.isCrowded, restored.model.savedFalls = false, 0
	restored.t.Log("checking the snapshot up to", end)
	restored.open(limits{}, false)
	restored.deliverAll()
	restored.consumeAll(256)
	restored.close()
	restored.t.Log("the snapshot is complete")
	r.add(event{Kind: copied})
}
