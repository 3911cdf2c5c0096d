package model_test

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// usedQueues returns the queues that have had a message, in a fixed order.
func (m *model) usedQueues() []queueName {
	all := slices.DeleteFunc(slices.Collect(maps.Keys(m.queues)), func(name queueName) bool {
		return len(m.queues[name].entries) == 0
	})
	slices.SortFunc(all, func(a, b queueName) int { return cmp.Compare(a.String(), b.String()) })
	return all
}

func (r *run) endOf(name queueName) int64 {
	return look(r, func(m *model) int64 { return int64(len(m.queue(name).entries)) })
}

// trim removes the messages of a queue below an offset. It reports whether the disk had space for that.
func (r *run) trim(name queueName, below int64) bool {
	e := event{Kind: trimming, Queue: name, Offsets: []int64{below}}
	r.add(e)
	if !r.may("Trim", r.store.Trim(r.t.Context(), name.Topic, name.ID, below)) {
		return false
	}
	r.scan()
	e.Kind = trimmed
	r.add(e)
	return true
}

// trimSome trims some queues at any offset, at their ends, or in many small steps as after each batch.
func (r *run) trimSome(d dice) {
	share, rounds := pick(d, 30, 100), pick(d, 1, 1, 1, 10)
	for _, name := range look(r, (*model).usedQueues) {
		if !d.percent(share) {
			continue
		}
		end := r.endOf(name)
		below := pick(d, end, d.Int64N(end+1))
		for back := min(int64(rounds)-1, below); back >= 0; back-- {
			r.trim(name, below-back)
		}
	}
}

func (r *run) changeAges(d dice) {
	l := r.limits()
	l.TopicMaxAge = r.config.drawTopicAges(d)
	r.setLimits(l)
}

// outliveSome lets the messages of a topic expire.
func (r *run) outliveSome(d dice) {
	if age := r.limits().ageOf(pick(d, topics...)); age > 0 {
		r.outlive(d, age)
	}
}

// outlive corrects the clock, and lets retention check until all present records must have exceeded an age. It reports
// whether the store had to trust the clock. The model judges the result if the disk had space for trims and copies.
func (r *run) outlive(d dice, age time.Duration) (isTrusted bool) {
	r.setClock(0, 0)
	r.scan()
	if look(r, (*model).isLogYearsBehind) && !r.send([]offer{r.drawOffer(d, 0)}) {
		return false
	}
	r.scan()
	began, end := r.clock.Load(), look(r, func(m *model) int64 { return m.end })
	hasSpace := true
	for {
		hasSpace = r.retain() && hasSpace
		if r.clock.Load() > look(r, func(m *model) int64 { return m.deadline(end, began, age) }) {
			break
		}
		r.setClock(age/2+time.Millisecond, 0)
	}
	if hasSpace {
		r.add(event{Kind: outlived, Physical: end, Age: age})
	}
	return true
}

// removeAll trims all messages or lets them expire, without a limit of size. No message waits. Then the log must get
// short, also while another file has all free space, and appends must succeed without that file.
func (r *run) removeAll(d dice) {
	c, before := r.config, r.limits()
	l := before
	l.MaxBytes = 0
	byTrims := !c.TopicAges || c.Trims && d.percent(50)
	age := max(c.Deduplication.Window, time.Hour) // keys keep their segments
	if !byTrims {
		l.MaxAge, l.TopicMaxAge = pick(d, 0, age, 100*age), map[string]time.Duration{}
		for _, name := range look(r, (*model).usedQueues) {
			l.TopicMaxAge[name.Topic] = age
		}
	}
	r.setLimits(l)
	if r.disk != "" && d.percent(50) && r.crowdBesideReserve() && c.Trims {
		r.trimOneByOne()
	}
	if r.outlive(d, age) {
		waitfor.State(r.t, "a short log without messages", func() (string, bool) {
			if byTrims {
				r.trimAll()
			}
			r.retain()
			r.setClock(age/2, 0) // for the records that trims and retention have added
			if r.store.Stats().Segments > maxSegments {
				return r.describe(), false
			}
			r.clear()
			return r.describe(), r.send([]offer{r.drawOffer(d, 0)})
		})
	}
	r.clear()
	r.setLimits(before)
}

// trimOneByOne makes trims that free no segment, until they would have used up the reserve or one is refused.
func (r *run) trimOneByOne() {
	const maxTrims = 1000
	left := maxTrims
	for _, name := range look(r, (*model).usedQueues) {
		first := look(r, func(m *model) int64 { return int64(m.firstKept(m.queue(name))) })
		for below := first + 1; below < r.endOf(name) && left > 0 && r.trim(name, below); below++ {
			left--
		}
	}
}

func (r *run) trimAll() {
	r.scan()
	for _, name := range look(r, (*model).usedQueues) {
		r.trim(name, r.endOf(name))
	}
}
