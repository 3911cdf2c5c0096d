//go:build linux

package sim_test

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/backlogcache"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/tests/sim/internal/simrt"
)

// usesCache reports whether the nodes of a seed use the backlog cache. The modulus shares no factor with those of the
// size, the archive and the voters. A seed that is aimed at another drill gains nothing from the cache.
func usesCache(seed uint64) bool {
	isAimedElsewhere := aims[seed] != "" && !slices.Contains(cacheDrills, aims[seed])
	return seed%5 < 2 && !isAimedElsewhere && !isOmitted("backlog-cache")
}

func (c config) withCache() config {
	c.features = append(c.features, feature{name: "backlog-cache", add: addCache})
	return c
}

// addCache lets the nodes copy and read each backlog beyond the threshold. It adds a group that reads a small part of
// the log and often stops, and a client that spoils the files of the cache. The rules of all topics cover what the
// groups get, and those in cache_rules_test.go cover the files.
func addCache(r *run) {
	r.hasCache = true
	simrt.HideResidency()
	r.configure(func(_ *machine, o *node.Options) { parts.SetupOf(&o.Store).MinHorizon = threshold })
	t := r.topic("backlog", 2)
	t.produce(5 * time.Second)
	if r.plan.IntN(3) == 0 {
		t.trims()
	}
	g := t.audit()
	r.operation(20*time.Second, func() {
		g.stop()
		// The other topics are deleted, have limits, or get their messages from timers and results.
		if others := oneOf(r.topics...).readers; len(others) > 0 {
			oneOf(others...).stop()
		}
	})
	r.operation(20*time.Second, func() { oneOf(r.machines...).spoilCache() })
	for _, m := range r.machines {
		r.clients = append(r.clients, m.watchCache)
	}
}

// stop makes a group that runs Node.Consume fall behind.
func (g *reader) stop() { g.stoppedUntil = time.Now().Add(rand.N(40 * time.Second)) }

// awaitReturn waits while the group is stopped. It returns early when the clients rest, because it must then drain.
func (g *reader) awaitReturn(ctx context.Context) {
	for time.Now().Before(g.stoppedUntil) && !g.r.round.areClientsPaused {
		if !wake.Pause(ctx, time.Second) {
			return
		}
	}
}

// cacheFiles returns the paths of the runs, and that of their list while the store is closed.
func (m *machine) cacheFiles() []string {
	dir := layout.Store(m.dir).BacklogCache()
	entries, _ := os.ReadDir(dir) // the first run creates the directory
	paths := make([]string, len(entries))
	for i, e := range entries {
		paths[i] = filepath.Join(dir, e.Name())
	}
	return paths
}

// spoilCache corrupts, shortens or deletes a file of the cache, or deletes all of them. The node may run or be down.
// No rule excuses anything for it.
func (m *machine) spoilCache() {
	simrt.Atomically(func() {
		files := m.cacheFiles()
		if len(files) == 0 {
			return
		}
		path := oneOf(files...)
		info, err := os.Stat(path)
		check(err)
		switch way := rand.N(6); {
		case way < 3 && info.Size() > 0:
			m.r.note("%s: %s of the backlog cache is corrupt", m.name, info.Name())
			m.flip(path, rand.N(info.Size()))
		case way == 3:
			m.r.note("%s: %s of the backlog cache is cut", m.name, info.Name())
			check(os.Truncate(path, info.Size()/2))
		case way == 4:
			m.r.note("%s: %s of the backlog cache is deleted", m.name, info.Name())
			check(os.Remove(path))
		default:
			m.r.note("%s: the backlog cache is deleted", m.name)
			check(os.RemoveAll(filepath.Dir(path)))
		}
	})
}

func (p *process) cache() *backlogcache.Cache { return parts.Of(p.Store()).BacklogCache }

// cacheFigures are the bytes that nodes have written to their caches, and that readers have got from them.
type cacheFigures struct{ Written, Hit int64 }

// countCache adds the figures of a node that has closed to those of the run.
func (p *process) countCache() {
	if p.r.hasCache {
		p.checkCacheWrites()
		s := p.cache().Stats()
		p.r.cached.Written += s.WrittenBytes
		p.r.cached.Hit += s.HitBytes
	}
}

// cacheTally sums the figures of the seeds that use the cache.
type cacheTally struct {
	cacheFigures
	seeds, withHits int
}

func (c *cacheTally) add(r result) {
	if !usesCache(r.seed) {
		return
	}
	c.seeds, c.Written, c.Hit = c.seeds+1, c.Written+r.Cached.Written, c.Hit+r.Cached.Hit
	if r.Cached.Hit > 0 {
		c.withHits++
	}
}

// report prints the figures. Any miss reads the log, so all rules would also pass with a cache that is never used.
func (c *cacheTally) report(t *testing.T) {
	t.Logf("%d of %d seeds with a backlog cache have hits; it has written %d KiB and served %d KiB",
		c.withHits, c.seeds, c.Written>>10, c.Hit>>10)
	const enoughSeeds = 10
	if isPlain := *without == "" && *onlyDrill == ""; isPlain && c.seeds >= enoughSeeds && c.withHits < c.seeds*3/4 {
		t.Error("too few seeds have read from the backlog cache")
	}
}
