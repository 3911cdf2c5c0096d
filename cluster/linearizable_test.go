package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/node"
)

// outcome tells how a call of a table has ended.
type outcome string

const (
	wasRead    outcome = "read"
	conflicted outcome = "conflict"
	wasStored  outcome = "stored"
	isUnknown  outcome = "unknown"
)

// unseen is the version of a set with an unknown outcome, until another call reports it.
const unseen kv.Version = math.MinInt64

// tableCall is a call with its result. held is what it has read or written. A conflict reports only a version.
type tableCall struct {
	key      string
	expected kv.Version
	outcome  outcome
	held
}

// after reports whether a call can have its result while its key has a value, and returns the next value.
func (c tableCall) after(present held) (bool, held) {
	matches := c.expected == kv.Any || c.expected == present.version
	if c.outcome == wasStored || c.outcome == isUnknown {
		if matches {
			return true, c.held
		}
		return c.outcome == isUnknown, present
	}
	if present.version == unseen && c.version != kv.Absent {
		present.version = c.version
	}
	if c.outcome == conflicted {
		return !matches && c.version == present.version, present
	}
	return c.held == present, present
}

// String keeps a history readable.
func (c tableCall) String() string {
	return fmt.Sprintf("%s %q with version %d, expected %d", c.outcome, c.value, c.version, c.expected)
}

// keyModel is the model of one key. Keys are independent, so the history of each is checked alone.
var keyModel = porcupine.Model{
	Init: func() any { return held{} },
	Step: func(present, call, _ any) (bool, any) { return call.(tableCall).after(present.(held)) },
}

// history records the calls of all nodes.
type history struct {
	clock  atomic.Int64 // that of a bubble gives many events the same time
	copies atomic.Int64 // counts the reads of values whose first record retention has deleted

	mu    sync.Mutex
	byKey map[string][]porcupine.Operation
}

func (h *history) add(began int64, c tableCall) {
	returned := h.clock.Add(1)
	if c.outcome == isUnknown { // it may take effect at any later time, also after all other calls
		returned = math.MaxInt64
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byKey[c.key] = append(h.byKey[c.key], porcupine.Operation{Input: c, Call: began, Return: returned})
}

// read reads a key after Sync, and returns its version.
func (h *history) read(p *peer, key string) kv.Version {
	began := h.clock.Add(1)
	waitfor.Call(p.t, "the barrier", p.Sync)
	got := p.get(key)
	h.add(began, tableCall{key: key, outcome: wasRead, held: got})
	if got.version != kv.Absent && int64(got.version) <= p.Store().Stats().Min {
		h.copies.Add(1)
	}
	return got.version
}

// change sets a key to a value of its own or deletes it, and returns the version that the key then has.
func (h *history) change(p *peer, key string, expected kv.Version, isDelete bool) kv.Version {
	began, c := h.clock.Add(1), tableCall{key: key, expected: expected, outcome: wasStored}
	waitfor.Call(p.t, "the change", func(ctx context.Context) (err error) {
		if isDelete {
			err = p.table().DeleteIf(ctx, key, expected)
		} else {
			c.value = fmt.Sprint(began)
			c.version, err = p.table().SetIf(ctx, key, []byte(c.value), expected)
		}
		conflict, isConflict := errors.AsType[*kv.ConflictError](err)
		switch {
		case isConflict:
			c.outcome, c.held = conflicted, held{version: conflict.Current}
		case errors.Is(err, node.ErrUnknownOutcome): // retention has deleted the log that would tell
			c.outcome = isUnknown
			if !isDelete {
				c.version = unseen
			}
		default:
			return err
		}
		return nil
	})
	h.add(began, c)
	if c.version == unseen {
		return kv.Absent
	}
	return c.version
}

const keyCount = 12

// callAtRandom makes calls until ctx ends. They compete for the low keys. The high keys change rarely, so the master
// has to copy them forward.
func (h *history) callAtRandom(ctx context.Context, p *peer, random *rand.Rand) {
	known := map[string]kv.Version{}
	for ctx.Err() == nil {
		key := fmt.Sprint(min(int(random.ExpFloat64()*1.5), keyCount-1))
		switch kind := random.IntN(10); {
		case kind < 2:
			key = fmt.Sprint(random.IntN(keyCount))
			fallthrough
		case kind < 4:
			known[key] = h.read(p, key)
		case kind < 6:
			known[key] = h.change(p, key, kv.Any, random.IntN(4) == 0)
		default:
			known[key] = h.change(p, key, known[key], random.IntN(4) == 0)
		}
		time.Sleep(time.Duration(random.Int64N(int64(moment))))
	}
}

// disturb cuts links at random for a while, isolates the master, and returns the settled group.
func (all peers) disturb(random *rand.Rand) peers {
	faults := []memnet.Fault{intact, silent, reset, {Delay: moment / 2}}
	for range 3 {
		order := random.Perm(len(all))
		all[order[0]].machine.SetFault(all[order[1]].machine, faults[random.IntN(len(faults))])
		time.Sleep(time.Duration(random.Int64N(int64(3 * moment))))
	}
	all[1].cut(intact, all[2])
	return all.failOver([]memnet.Fault{silent, reset}[random.IntN(2)])
}

func TestTableIsLinearizableThroughFailOvers(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all, random := openThreeSmall(t), storetest.Chance(t)
		h := &history{byKey: map[string][]porcupine.Operation{}}
		for key := range keyCount {
			h.change(all[0], fmt.Sprint(key), kv.Absent, false)
		}
		ctx, stop := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		defer callers.Wait()
		defer stop()
		for _, p := range slices.Concat(all, all) {
			own := rand.New(rand.NewPCG(random.Uint64(), 0))
			callers.Go(func() { h.callAtRandom(ctx, p, own) })
		}
		for range long.Rounds(t, 4) {
			all = all.disturb(random)
			for range 8 {
				_, err := all[0].Append(ctx, ballast(smallSegment/5))
				must(t, err)
				time.Sleep(moment)
			}
		}
		stop()
		waitfor.Return(t, "the callers", callers.Wait)
		if h.copies.Load() == 0 {
			t.Error("no caller has read a value from its copy")
		}
		all.turnOver()
		for key := range h.byKey {
			for _, p := range all {
				h.read(p, key)
			}
			if !porcupine.CheckOperations(keyModel, h.byKey[key]) {
				t.Errorf("the calls of key %s are not linearizable: %v", key, h.byKey[key])
			}
		}
	})
}

func TestCheckOfLinearizabilityFindsWrongResults(t *testing.T) {
	first, second := held{"first", 1}, held{"second", 2}
	for name, row := range map[string]struct {
		last    tableCall
		isLegal bool
	}{
		"current read":       {tableCall{outcome: wasRead, held: second}, true},
		"stale read":         {tableCall{outcome: wasRead, held: first}, false},
		"lost key":           {tableCall{outcome: wasRead}, false},
		"changed version":    {tableCall{outcome: wasRead, held: held{"second", 3}}, false},
		"conflict":           {tableCall{expected: 1, outcome: conflicted, held: held{version: 2}}, true},
		"needless conflict":  {tableCall{expected: 2, outcome: conflicted, held: held{version: 2}}, false},
		"version taken back": {tableCall{expected: 1, outcome: conflicted, held: held{version: 3}}, false},
		"second winner":      {tableCall{expected: 1, outcome: wasStored, held: held{"third", 3}}, false},
	} {
		h := &history{byKey: map[string][]porcupine.Operation{}}
		h.add(h.clock.Add(1), tableCall{expected: kv.Absent, outcome: wasStored, held: first})
		h.add(h.clock.Add(1), tableCall{expected: first.version, outcome: wasStored, held: second})
		h.add(h.clock.Add(1), row.last)
		if porcupine.CheckOperations(keyModel, h.byKey[""]) != row.isLegal {
			t.Errorf("%s: the check returns %t", name, !row.isLegal)
		}
	}
}
