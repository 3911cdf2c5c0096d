package retention

import (
	"iter"
	"maps"
	"slices"
	"time"
)

// Limits come from two sources: the options of the store, and the catalogue of topics. The catalogue can change
// thousands of times a second. If each change ended the run that is under way, no segment would ever be deleted. So
// only a change that lets stored messages live longer does that, and only for the removals that depend on an age.

// TopicLimits are the limits of single topics in the catalogue. Their maps are never changed.
type TopicLimits struct {
	// Ages replace the entries of Limits.TopicMaxAge.
	Ages  map[string]time.Duration
	Sizes map[string]Size
	// ShowsAges is set if [Manager.Shown] has the ages, as programs that embed a broker expect.
	ShowsAges bool
}

// Size limits each queue of a topic. 0: no limit.
type Size struct{ Messages, Bytes int64 }

// limitsOrigin identifies the sources of some limits.
type limitsOrigin struct {
	configured *Limits
	topics     *TopicLimits
	lengthened int64
}

func (m *Manager) limitsWithOrigin() (*Limits, limitsOrigin) {
	m.limitsMu.Lock()
	defer m.limitsMu.Unlock()
	return m.limits.Load(), limitsOrigin{m.configured.Load(), m.topics.Load(), m.lengthened.Load()}
}

// isReconfigured reports whether SetLimits was called since the run has begun.
func (r *run) isReconfigured() bool { return r.origin.configured != r.configured.Load() }

// areAgesOutdated reports whether a message may have a longer age than the run assumes. The caller holds doubtMu.
func (r *run) areAgesOutdated() bool {
	return r.doubt != nil || r.origin.lengthened != r.lengthened.Load()
}

// Configured returns the limits without the catalogue. The caller must not change their map and slice.
func (m *Manager) Configured() Limits { return *m.configured.Load() }

// Shown returns the limits for the user. The caller must not change their map and slice.
func (m *Manager) Shown() Limits {
	if m.topics.Load().ShowsAges {
		return m.Limits()
	}
	return m.Configured()
}

// HasSizes reports whether a topic has a [Size].
func (m *Manager) HasSizes() bool { return len(m.topics.Load().Sizes) > 0 }

// configure replaces the limits of the options. A user may pass those that [Manager.Shown] has returned. Their ages
// from the catalogue are left out, because they must end when the catalogue changes.
func (m *Manager) configure(l Limits) {
	m.limitsMu.Lock()
	defer m.limitsMu.Unlock()
	topics := m.topics.Load()
	for topic, given := range l.TopicMaxAge {
		if age, ok := topics.Ages[topic]; !topics.ShowsAges || !ok || given != age {
			continue
		}
		if former, ok := m.configured.Load().TopicMaxAge[topic]; ok {
			l.TopicMaxAge[topic] = former
		} else {
			delete(l.TopicMaxAge, topic)
		}
	}
	m.configured.Store(&l)
	m.combineLocked()
}

// SetTopicLimits replaces the limits of the catalogue, and reports whether an age has changed. Unlike SetLimits it
// holds up no append. changed yields the topics that may have other limits than before, and is nil for all.
func (m *Manager) SetTopicLimits(t TopicLimits, changed iter.Seq[string]) (hasNewAge bool) {
	m.limitsMu.Lock()
	defer m.limitsMu.Unlock()
	before := m.limits.Load()
	m.topics.Store(&t)
	m.combineLocked()
	after := m.limits.Load()
	if changed == nil {
		changed = slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(before.TopicMaxAge)), maps.Keys(t.Ages)))
	}
	for topic := range changed {
		old, next := before.ageOf(topic), after.ageOf(topic)
		if longerAge(old, next) != old && m.mayHaveMessages(topic) {
			m.lengthened.Add(1)
			return true
		}
		hasNewAge = hasNewAge || old != next
	}
	return hasNewAge
}

// mayHaveMessages returns false for a topic that is new or deleted. It reads nothing.
func (m *Manager) mayHaveMessages(topic string) bool {
	return slices.ContainsFunc(m.options.Queues.IDs(topic), func(id int32) bool {
		q, exists := m.options.Queues.Find(topic, id)
		if !exists {
			return false
		}
		end, isKnown := q.KnownEnd()
		return end > 0 || !isKnown
	})
}

func (m *Manager) combineLocked() {
	l := *m.configured.Load()
	if ages := m.topics.Load().Ages; len(ages) > 0 {
		configured := l.TopicMaxAge
		if l.TopicMaxAge = ages; len(configured) > 0 {
			l.TopicMaxAge = maps.Clone(ages)
		}
		for topic, age := range configured {
			if _, hasOwn := ages[topic]; !hasOwn {
				l.TopicMaxAge[topic] = age
			}
		}
	}
	m.limits.Store(&l)
}
