package broker

import (
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/catalog"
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
func (b *Broker) startTopicAges() {
	if ignored := b.tables.IgnoredAges(); len(ignored) > 0 {
		b.o.Logger.Warn("the attribute reserve.time of some topics has no effect until you set it again with mqadmin",
			"count", len(ignored), "topics", ignored[:min(len(ignored), maxLoggedTopics)])
	}
	b.keeper = catalog.Keeper{
		Store: b.store, Topics: b.tables.Catalog(), ShowsAges: true,
		Doubt: b.cluster.AgesDoubt, Offered: b.cluster.Settings().OfferedAges,
	}
	b.keeper.Start()
	b.done.Go(func() {
		tick := time.NewTicker(agesInterval)
		defer tick.Stop()
		for {
			select {
			case <-b.ctx.Done():
				return
			case <-b.tables.Catalog().LimitsChanged():
			case <-tick.C:
			}
			b.updateAges()
		}
	})
}

// updateAges applies the ages of the topics, and has retention act on new ones at once.
func (b *Broker) updateAges() {
	if b.keeper.Update() {
		b.parts.Retention.Wake()
	}
}

// setRetention changes the limits of the whole store. The ages of topics and the readers of the node stay.
func (b *Broker) setRetention(limits warmlog.Retention) error {
	limits.Readers, limits.TopicMaxAge = nil, b.parts.Retention.Configured().TopicMaxAge
	return b.store.SetRetention(limits)
}
