package catalog

import (
	"errors"
	"maps"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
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

	mu      wake.Mutex
	version int64 // the result of Topics.LimitsVersion that retention has, or -1 if it has other limits; guarded by mu
}

// Start makes retention use the keeper. Retention must still be paused.
func (k *Keeper) Start() {
	k.Update()
	parts.Of(k.Store).Retention.SetAgesUpdater(func() { k.Update() })
}

// Update applies the limits, and tells retention whether they may be outdated. It reports whether they have changed.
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
	version := k.Topics.LimitsVersion()
	if version == k.version && len(offered) == 0 { // reading the limits takes the whole table
		return false
	}
	manager := parts.Of(k.Store).Retention
	limits, before := k.Topics.limits(), manager.Limits().TopicMaxAge
	limits.ShowsAges = k.ShowsAges
	lengthenAges(limits.Ages, offered, manager.Configured())
	manager.SetTopicLimits(limits)
	if k.version = version; len(offered) > 0 {
		k.version = -1
	}
	return !maps.Equal(before, manager.Limits().TopicMaxAge)
}

// limits returns the limits of all topics.
func (t *Topics) limits() retention.TopicLimits {
	t.mu.RLock()
	rules := maps.Clone(t.entries.rules) // far faster than the loop, which would hold up changes
	t.mu.RUnlock()
	all := retention.TopicLimits{Ages: map[string]time.Duration{}, Sizes: map[string]retention.Size{}}
	for name, r := range rules {
		if r.MaxAge != 0 {
			all.Ages[name] = retentionAge(r.MaxAge)
		}
		if size := (retention.Size{Messages: r.MaxMessages, Bytes: r.MaxBytes}); size != (retention.Size{}) {
			all.Sizes[name] = size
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
