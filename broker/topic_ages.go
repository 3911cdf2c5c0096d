package broker

import (
	"maps"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/metadata"
)

const (
	// maxLoggedTopics limits the names in a log line.
	maxLoggedTopics = 20
	// agesInterval is the time between two looks whether the ages are known. Only the condition and the end of a doubt
	// depend on it.
	agesInterval = 250 * time.Millisecond
)

// startTopicAges gives the store the ages of the topics and the doubts about them, until the broker closes. Retention
// must still be paused.
//
// Retention asks for both before each removal, so it never acts on an age that the table has replaced.
func (b *Broker) startTopicAges() error {
	if _, ignored := b.tables.TopicAges(); len(ignored) > 0 {
		b.o.Logger.Warn("the attribute reserve.time of some topics has no effect until you set it again with mqadmin",
			"count", len(ignored), "topics", ignored[:min(len(ignored), maxLoggedTopics)])
	}
	if err := b.applyTopicAges(); err != nil {
		return err
	}
	b.updateAges()
	b.parts.Retention.SetAgesUpdater(b.updateAges)
	b.done.Go(func() {
		tick := time.NewTicker(agesInterval)
		defer tick.Stop()
		for {
			select {
			case <-b.ctx.Done():
				return
			case <-b.tables.AgesChanged():
			case <-tick.C:
			}
			b.updateAges()
		}
	})
	return nil
}

// updateAges applies the ages of the topics, and tells retention whether they may be outdated.
func (b *Broker) updateAges() {
	b.retaining.Lock()
	defer b.retaining.Unlock()
	doubt := b.cluster.AgesDoubt() // first: the ages that end a doubt are applied before it ends
	if err := b.applyTopicAgesLocked(); err != nil {
		doubt = err
	}
	if !b.mayExpireByAge() {
		doubt = nil // no condition at the start of each new broker
	}
	b.parts.Retention.DoubtAges(doubt)
}

// mayExpireByAge reports whether an age can remove messages. A slave removes only whole segments, and never the last.
func (b *Broker) mayExpireByAge() bool {
	limits := b.store.Retention()
	begin, end := b.store.Bounds()
	hasAges := limits.MaxAge > 0 || len(limits.TopicMaxAge) > 0
	return hasAges && end > begin && (b.replication.IsMaster() || end-begin >= b.store.SegmentSize())
}

// applyTopicAges sets the ages of the options, and in their place those of the attribute reserve.time.
func (b *Broker) applyTopicAges() error {
	b.retaining.Lock()
	defer b.retaining.Unlock()
	return b.applyTopicAgesLocked()
}

func (b *Broker) applyTopicAgesLocked() error {
	offered := b.cluster.Settings().OfferedAges() // first: an offer leaves this list when it has reached the table
	version := b.tables.AgesVersion()
	if version == b.agesVersion && len(offered) == 0 { // reading the ages takes the whole table
		return nil
	}
	b.agesVersion = 0
	limits := b.store.Retention()
	ofTopics, _ := b.tables.TopicAges()
	ages := map[string]time.Duration{}
	maps.Copy(ages, b.o.Store.Retention.TopicMaxAge)
	maps.Copy(ages, ofTopics)
	b.lengthenAges(ages, offered, limits.MaxAge)
	if !maps.Equal(ages, limits.TopicMaxAge) { // SetRetention would hold up appends
		limits.TopicMaxAge = ages
		if err := b.store.SetRetention(limits); err != nil {
			return err
		}
	}
	if len(offered) == 0 {
		b.agesVersion = version
	}
	return nil
}

// lengthenAges raises ages to those that their topics are about to get. A shorter age waits for its record.
func (b *Broker) lengthenAges(ages map[string]time.Duration, offered map[string]metadata.Age, ofStore time.Duration) {
	ageIn := func(all map[string]time.Duration, topic string) time.Duration {
		if age, hasOwn := all[topic]; hasOwn {
			return age
		}
		return ofStore
	}
	for topic, offer := range offered {
		present, next := ageIn(ages, topic), offer.Limit
		if !offer.IsOwn {
			next = ageIn(b.o.Store.Retention.TopicMaxAge, topic)
		}
		const forEver = 0
		if isLonger := present != forEver && (next == forEver || next > present); isLonger {
			ages[topic] = next
		}
	}
}

// setRetention changes the limits of the whole store. The ages of topics and the readers of the node stay.
func (b *Broker) setRetention(limits warmlog.Retention) error {
	b.retaining.Lock()
	defer b.retaining.Unlock()
	limits.Readers, limits.TopicMaxAge = nil, b.store.Retention().TopicMaxAge
	return b.store.SetRetention(limits)
}
