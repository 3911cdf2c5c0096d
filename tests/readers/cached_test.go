package readers_test

import (
	"slices"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/progress"
)

// The groups lag so far that both nodes have copied the messages into their backlog caches, and the log has left the
// page cache. The table is the same.
func TestEveryReaderInEveryStateWithBacklogCache(t *testing.T) {
	long.Slow(t)
	storetest.NeedEviction(t, tempdir.OnDisk(t))
	compareAll(t, true)
}

// queueReaders read the records of a queue in its order, so they must use the cache. The others read the log or single
// records.
var queueReaders = []string{
	"Get", "Get with a filter", "Pull", "PullAny", "Node.Pull", "Follow", "Messages", "PULL_MESSAGE", "FollowFrom",
	"Node.Consume", "Group.Take", "POP_MESSAGE",
}

func (w *world) mustHit(r reader, at *place) bool {
	if w.state == deleted && r.name == "PULL_MESSAGE" { // see changeWithCache
		return false
	}
	return w.isCached && (at == w.master || at == w.slave) && slices.Contains(queueReaders, r.name)
}

// horizon is the distance from the end of the log at which the caches copy. Their ranges are then whole segments.
const horizon = 2 * segmentSize

// enableCache prepares a pair that is not open yet. A tmpfs cannot evict pages, so it moves the stores to a disk.
func (p *pair) enableCache() {
	p.master.dir, p.slave.dir = tempdir.OnDisk(p.t), tempdir.OnDisk(p.t)
	p.t.Cleanup(p.close) // before these directories are removed
	p.options.Memory.Bytes = horizon
	parts.SetupOf(&p.options).MinHorizon = horizon
}

// changeWithCache is [world.change] for messages that are in the cache. As a rule the copies are older than the change,
// so that they could show a removed message. But an older copy would hide a corrupt record from the readers, and a
// change of a closed log drops the cache.
func (w *world) changeWithCache() {
	var names []string
	for n := 1; n < groups; n++ {
		names = append(names, groupName(n))
	}
	w.commitLagging(1, names)
	if w.state != deleted { // a group that had an offset begins again after a deletion, unlike the pullers of the table
		w.commitLagging(1, []string{pullers})
	}
	if w.state&(corrupt|repairedLate|repairedTrim) != 0 {
		w.change()
		if w.readOnly != nil { // its mappings would keep the log resident
			must(w.t, w.readOnly.store.Close())
		}
		w.fillCaches()
		return
	}
	w.fillCaches()
	w.change()
	if w.state == deleted {
		w.commitLagging(0, names)
		w.fillCaches()
	}
}

// commitLagging gives an offset to the groups that will read, because a run serves only the groups that it was written
// for. It waits until the slave knows them.
func (w *world) commitLagging(offset int64, names []string) {
	t := w.t
	for _, name := range names {
		if w.isBroker {
			brokertest.Succeed(t, w.master.conn, brokertest.Request(remoting.GetGroupConfig, "", "group", name))
			brokertest.Succeed(t, w.master.conn, brokertest.Commit(name, topic, 0, offset))
		} else {
			must(t, w.master.node.Commit(topic, name, 0, offset))
		}
	}
	for _, name := range names {
		waitfor.True(t, "the offset at the slave", func() bool { return w.slave.hasOffset(t, name, offset) })
	}
}

// hasOffset reports whether a node or a broker lists a group at an offset.
func (p *place) hasOffset(t *testing.T, group string, offset int64) bool {
	list := p.node.Lags
	if p.broker != nil {
		list = p.broker.Lags
	}
	lags, err := list(t.Context())
	must(t, err)
	return slices.ContainsFunc(lags, func(l progress.Lag) bool {
		return l.Topic == topic && l.Group == group && !l.WorkQueue && l.Offset == offset
	})
}

// fillCaches pads the log until the messages have passed the horizon, and lets both nodes copy them.
func (p *pair) fillCaches() {
	for range 1 + horizon/segmentSize {
		p.fillSegment()
		p.pad(segmentSize / 2)
	}
	p.awaitCopy()
	for _, at := range []*place{p.master, p.slave} {
		must(p.t, at.store.Dispatch(p.t.Context()))
		parts.Of(at.store).BacklogCache.Step(p.t.Context())
	}
}

// openPlaces returns the master and the slave, as far as they are open.
func (p *pair) openPlaces() []*place {
	return slices.DeleteFunc([]*place{p.master, p.slave}, func(at *place) bool { return at.store == nil })
}

// evict removes the segments with the messages from the page cache, and the records that the master has fetched.
func (w *world) evict() {
	last := w.places[w.last].PhysicalOffset
	for _, at := range w.openPlaces() {
		waitfor.True(w.t, "messages that are not fresh", func() bool { return parts.Of(at.store).Log.Fresh() > last })
		storetest.EvictOpenLog(w.t, at.store, 0, last-last%segmentSize+segmentSize)
		parts.Of(at.store).Fetched.Reset()
	}
}

// hitBytes returns the bytes that both caches have served. A master can send a reader to its slave, or fetch from it.
func (p *pair) hitBytes() (bytes int64) {
	for _, at := range p.openPlaces() {
		bytes += at.store.Stats().Cold.CacheHitBytes
	}
	return bytes
}
