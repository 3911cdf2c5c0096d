package catalog

import (
	"errors"
	"maps"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/retention"
)

// Keeper gives retention the limits of the topics, and the doubts about them. Retention asks for both before each
// removal, so it never acts on an age that the table has replaced.
type Keeper struct {
	Store  *warmlog.Store
	Topics *Topics
	// Doubt brings the table up to date, and returns why it may still be outdated, or nil.
	Doubt func() error
	// Offered returns the values of Limits.MaxAge that topics are about to get. It may be nil.
	Offered func() map[string]time.Duration
	// ShowsAges is that of [retention.TopicLimits].
	ShowsAges bool

	// mu guards the following fields.
	mu        wake.Mutex
	limits    retention.TopicLimits // of the table
	hasOffers bool                  // retention has longer ages than these
}

// Start makes retention use the keeper. Retention must still be paused.
func (k *Keeper) Start() {
	k.Update()
	parts.Of(k.Store).Retention.SetAgesUpdater(func() { k.Update() })
}

// Update applies the limits, and tells retention whether they may be outdated. It reports whether an age has changed.
func (k *Keeper) Update() (changed bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	doubt := k.Doubt() // first: the limits that end a doubt are applied before it ends
	changed = k.applyLocked()
	if !errors.Is(doubt, errLacksRecords) && !k.mayRemove() {
		doubt = nil // no condition at the start of each new node
	}
	parts.Of(k.Store).Retention.DoubtAges(doubt)
	return changed
}

// mayRemove reports whether an age or a size can remove messages. A slave removes only whole segments, and never the
// last.
func (k *Keeper) mayRemove() bool {
	manager, isMaster := parts.Of(k.Store).Retention, k.Store.Role() == getmessage.Master
	limits := manager.Limits()
	begin, end := k.Store.Bounds()
	hasLimits := limits.MaxAge > 0 || len(limits.TopicMaxAge) > 0 || isMaster && manager.HasSizes()
	return hasLimits && end > begin && (isMaster || end-begin >= k.Store.SegmentSize())
}

func (k *Keeper) applyLocked() (changed bool) {
	var offered map[string]time.Duration
	if k.Offered != nil {
		offered = k.Offered() // first: an offer leaves this list when it has reached the table
	}
	changes, isWhole := k.Topics.takeLimits()
	concernsAll := isWhole || k.hasOffers || len(offered) > 0
	if len(changes) == 0 && !concernsAll {
		return false
	}
	if isWhole {
		k.limits = retention.TopicLimits{ShowsAges: k.ShowsAges}
	}
	k.limits.Ages = withChanges(k.limits.Ages, changes, func(l Limits) (time.Duration, bool) {
		return retentionAge(l.MaxAge), l.MaxAge != 0
	})
	k.limits.Sizes = withChanges(k.limits.Sizes, changes, func(l Limits) (retention.Size, bool) {
		return retention.Size{Messages: l.MaxMessages, Bytes: l.MaxBytes}, l.MaxMessages > 0 || l.MaxBytes > 0
	})
	manager, limits := parts.Of(k.Store).Retention, k.limits
	if k.hasOffers = len(offered) > 0; k.hasOffers {
		limits.Ages = map[string]time.Duration{}
		maps.Copy(limits.Ages, k.limits.Ages)
		lengthenAges(limits.Ages, offered, manager.Configured())
	}
	if concernsAll {
		return manager.SetTopicLimits(limits, nil)
	}
	return manager.SetTopicLimits(limits, maps.Keys(changes))
}

// takeLimits returns the limits that have changed since the last call. If those are unknown, it returns all, and sets
// isWhole. Going through 100,000 topics for each change would take 100 ms (BenchmarkCatalogue).
func (t *Topics) takeLimits() (changes map[string]Limits, isWhole bool) {
	var rules map[string]rule
	t.Change(func(all *Entries[tables.Topic]) {
		if changes, all.newLimits = all.newLimits, map[string]Limits{}; changes == nil {
			rules = maps.Clone(all.rules) // far faster than the loop, which would hold up readers
		}
	})
	if changes != nil {
		return changes, false
	}
	changes = map[string]Limits{}
	for name, r := range rules {
		if r.Limits != (Limits{}) {
			changes[name] = r.Limits
		}
	}
	return changes, true
}

// withChanges returns a map of one kind of limits after some changes. It copies the map if they concern it.
func withChanges[V comparable](all map[string]V, changes map[string]Limits, pick func(Limits) (V, bool)) map[string]V {
	isCopy := false
	for name, limits := range changes {
		old, had := all[name]
		value, has := pick(limits)
		if had == has && old == value {
			continue
		}
		if !isCopy {
			if all, isCopy = maps.Clone(all), true; all == nil {
				all = map[string]V{}
			}
		}
		if all[name] = value; !has {
			delete(all, name)
		}
	}
	return all
}

// retentionAge returns a topic's own age as in retention.Limits, where 0 is for ever.
func retentionAge(own time.Duration) time.Duration {
	if own == Forever {
		return 0
	}
	return own
}

// lengthenAges raises ages to those that their topics are about to get. A shorter age waits for its record.
func lengthenAges(ages, offered map[string]time.Duration, configured retention.Limits) {
	for topic, offer := range offered {
		withoutOwn, isConfigured := configured.TopicMaxAge[topic]
		if !isConfigured {
			withoutOwn = configured.MaxAge
		}
		present, hasOwn := ages[topic]
		if !hasOwn {
			present = withoutOwn
		}
		next := retentionAge(offer)
		if offer == 0 {
			next = withoutOwn
		}
		const forEver = 0
		if isLonger := present != forEver && (next == forEver || next > present); isLonger {
			ages[topic] = next
		}
	}
}
