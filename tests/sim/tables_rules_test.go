//go:build linux

package sim_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/node"
)

// These rules compare the calls of tables with the transcripts of the logs. A log gives all changes one order, so no
// rule has to search for one: the calls are linearizable if each has a place in it after all that had returned before.

// excerpt has some keys of a table, as a client has found them. An absent key has no value and no version.
type excerpt struct {
	table   string
	entries []kv.Entry
}

// excerptOf adds the absent keys to a page of a table. It also returns the entries that the page must not have.
func excerptOf(table string, o kv.ListOptions, listed []kv.Entry) (x excerpt, rest []kv.Entry) {
	x.table, rest = table, listed
	for _, key := range tableKeys {
		isPageFull := o.Limit > 0 && len(listed)-len(rest) == o.Limit
		if !strings.HasPrefix(key, o.Prefix) || key <= o.After || isPageFull {
			continue
		}
		e := kv.Entry{Key: key}
		if len(rest) > 0 && rest[0].Key == key {
			e, rest = rest[0], rest[1:]
		}
		x.entries = append(x.entries, e)
	}
	return x, rest
}

func (x excerpt) String() string {
	text := x.table
	for _, e := range x.entries {
		text += fmt.Sprintf(" %s=%.8q (version %d)", e.Key, e.Value, e.Version)
	}
	return text
}

// isIn reports whether a state has the entries.
func (x excerpt) isIn(state changes) bool {
	return !slices.ContainsFunc(x.entries, func(e kv.Entry) bool {
		value, version := state.entry(cell{x.table, e.Key})
		return value != string(e.Value) || version != e.Version
	})
}

func (all changes) isEmpty(table string) bool {
	absent, _ := excerptOf(table, kv.ListOptions{}, nil)
	return absent.isIn(all)
}

// firstState returns the shortest prefix of the changes that passes a test, and has at least some length.
func (all changes) firstState(length int, passes func(changes) bool) (_ changes, exists bool) {
	for ; length <= len(all); length++ {
		if passes(all[:length]) {
			return all[:length], true
		}
	}
	return nil, false
}

// tableRead is a read that has succeeded.
type tableRead struct {
	found  excerpt
	synced int // the number of calls that had returned before its call of Sync; 0 if it had none
	// state is the first one that explains it, and visible is what its node had at its end.
	state, visible changes
}

// endRead has the rule "table-reads": a node shows a state that its log has had during the call. first is the high
// watermark before the call.
func (t *tables) endRead(call *tableCall, read *tableRead, first origin, err error) {
	p := call.p
	if p.isDead || p.hasLostFiles {
		return
	}
	t.r.log("%s: a read returns %v, %v", p.name, read.found, err)
	if err != nil {
		t.checkReadError(p, err)
		return
	}
	before, knowsBefore := first.changes()
	after, knowsAfter := p.visibleEnd().changes()
	// A node without epochs has no transcript, and a truncation replaces the states in the middle of the call.
	isUnknown := !knowsBefore || !knowsAfter || !after.continues(before)
	state, exists := after.firstState(len(before), read.found.isIn)
	if !t.r.judges("table-reads", isUnknown) {
		return
	}
	if !exists {
		t.fail("table-reads", "%s shows %v, but its log from %d on has %v", p.name, read.found, first.end,
			after.latest(read.found))
	}
	read.state, read.visible, call.to, call.read = state, after, time.Now(), read
	t.calls = append(t.calls, call)
}

// latest returns the last entries of the keys in an excerpt.
func (all changes) latest(of excerpt) excerpt {
	x := excerpt{table: of.table}
	for _, e := range of.entries {
		value, version := all.entry(cell{of.table, e.Key})
		x.entries = append(x.entries, kv.Entry{Key: e.Key, Value: []byte(value), Version: version})
	}
	return x
}

// checkReadError has the rule "table-intact": only a node with a corrupt record may report one.
func (t *tables) checkReadError(p *process, err error) {
	mayBeCorrupt := t.r.round.hasCorruption && t.r.round.damaged == p.machine
	if errors.Is(err, warmlog.ErrCorrupt) && t.r.judges("table-intact", mayBeCorrupt) {
		t.fail("table-intact", "%s: %v", p.name, err)
	}
}

// checkCopy has the rule "table-restores": a backup or a restored archive has a state between two ends of a log.
// t may be nil.
func (t *tables) checkCopy(name string, s *warmlog.Store, first, last origin) {
	if t == nil {
		return
	}
	before, knowsBefore := first.changes()
	after, knowsAfter := last.changes()
	if !t.r.judges("table-restores", !knowsBefore || !knowsAfter || !after.continues(before)) {
		return
	}
	for _, table := range tableNames {
		found, err := t.listIn(t.r.ctx, s, table, kv.ListOptions{})
		if _, exists := after.firstState(len(before), found.isIn); err != nil || !exists {
			t.fail("table-restores", "%s has %v instead of %v: %v", name, found, after.latest(found), err)
		}
	}
}

// effect is the length of the final log that a call has proven to exist.
type effect struct {
	*tableCall
	length int
}

// checkCalls judges the calls of a round by the log that has prevailed.
func (t *tables) checkCalls() {
	final, isKnown := t.r.leader().visibleEnd().changes()
	if !isKnown {
		t.fail("table-agrees", "the simulation has no transcript of the log of the master")
	}
	t.checkConditions(final)
	t.checkCounts(final)
	var effects []effect
	for _, call := range t.calls {
		floor, length := t.floorOf(call, effects), 0
		conflict, isConflict := errors.AsType[*kv.ConflictError](call.err)
		switch {
		case call.read != nil:
			length = t.checkFreshness(call, final, floor)
		case call.err == nil:
			length = t.checkKept(call, final, floor)
		case isConflict:
			length = t.checkConflict(call, conflict, final, floor)
		}
		effects = append(effects, effect{call, length})
	}
	t.checkFates(final)
	t.calls = nil
}

// floorOf returns the length of the final log that a call must follow. A read without Sync follows the changes and
// conflicts of its own node, and those of any node before its own has started. At a master it also follows those from
// before the time that this master has for noticing its successor. No call has to follow that read.
func (t *tables) floorOf(call *tableCall, effects []effect) (floor int) {
	known := call.p.started
	if noticed := call.from.Add(-t.r.deadAfter); call.isAtMaster && noticed.After(known) {
		known = noticed
	}
	for i, e := range effects[:call.earlier] {
		isOwn := e.p == call.p && e.read == nil
		isPublic := e.read == nil || e.read.synced > 0
		isCovered := isPublic && (call.read == nil || i < call.read.synced || e.to.Before(known))
		if isOwn || isCovered {
			floor = max(floor, e.length)
		}
	}
	return floor
}

// checkConditions has the rule "table-compares": each stored change has found the version that it has expected. So at
// most one of those that expect the same version is stored.
func (t *tables) checkConditions(final changes) {
	for i, c := range final {
		isOfDrill := c.table == drillTopic // a lost key can have the version of its corrupt copy
		if c.expected == kv.Any || isOfDrill || c.written.Before(t.r.round.began) {
			continue
		}
		if _, found := final[:i].entry(c.cell); t.r.judges("table-compares", false) && found != c.expected {
			t.fail("table-compares", "%v is stored, although its key had the version %d", c, found)
		}
	}
}

// checkCounts has the rule "table-counts": a consumer has seen its last result before each batch, so each count in the
// log is the one before it plus 1.
func (t *tables) checkCounts(final changes) {
	batches := 0
	for _, c := range final {
		if c.table != countsTable {
			continue
		}
		if batches++; t.r.judges("table-counts", false) && c.value != strconv.Itoa(batches) {
			t.fail("table-counts", "batch %d has stored %v", batches, c)
		}
	}
}

// checkFreshness has the rule "table-fresh": a read sees the calls that it must follow.
func (t *tables) checkFreshness(call *tableCall, final changes, floor int) (length int) {
	read := call.read
	_, exists := read.visible.firstState(floor, read.found.isIn)
	isFresh := exists && read.visible.continues(final[:floor])
	// A static master that waits for no slave cannot know that it was replaced.
	mayBeReplaced := !isFresh && !t.r.hasLease() && t.r.wasWeak(call.period)
	if floor > 0 && t.r.judges("table-fresh", mayBeReplaced) && !isFresh {
		t.fail("table-fresh", "%s shows %v at %s (synced: %v), after a call has returned for %v", call.p.name,
			read.found, call.from.Format("04:05.000"), read.synced > 0, final[floor-1])
	}
	if !final.continues(read.state) {
		return 0
	}
	var newest kv.Version
	for _, e := range read.found.entries {
		newest = max(newest, e.Version)
	}
	return len(read.state.upTo(newest))
}

// writtenBy returns the changes that were in a log when a call returned.
func (all changes) writtenBy(call *tableCall) changes {
	i := slices.IndexFunc(all, func(c *change) bool { return c.written.After(call.to) })
	if i >= 0 && !call.p.hasLostFiles { // the simulation finds the changes of such a node only at its slaves
		return all[:i]
	}
	return all
}

// checkKept has the rule "table-keeps": the log has a change that has succeeded, with the version of its answer.
func (t *tables) checkKept(call *tableCall, final changes, floor int) (length int) {
	want := call.change
	state, exists := final.writtenBy(call).firstState(floor, func(state changes) bool {
		if want.key == "" { // the drop of an empty table needs no record
			return state.isEmpty(want.table)
		}
		if len(state) == floor {
			return false
		}
		c := state[len(state)-1]
		hasVersion := want.version == kv.Absent || c.version == want.version
		return c.cell == want.cell && c.value == want.value && c.expected == want.expected && hasVersion
	})
	mayBeLost := slices.ContainsFunc(call.origins, func(o origin) bool { return !t.r.keeps(call.to, o) })
	if want.version == kv.Absent { // the answer does not name the record
		mayBeLost = t.r.wasWeak(call.period)
	}
	if t.r.judges("table-keeps", !exists && mayBeLost) && !exists {
		t.fail("table-keeps", "%s has acknowledged %v at %s, which the log lacks after its first %d changes",
			call.p.name, want, call.to.Format("04:05.000"), floor)
	}
	return len(state)
}

// checkConflict has the rule "table-conflicts": the key has had the reported version during the call, and no fault has
// taken that back.
func (t *tables) checkConflict(call *tableCall, conflict *kv.ConflictError, final changes, floor int) (length int) {
	state, exists := final.writtenBy(call).firstState(floor, func(state changes) bool {
		_, version := state.entry(call.change.cell)
		return version == conflict.Current && version != call.change.expected
	})
	if t.r.judges("table-conflicts", !exists && t.r.wasWeak(call.period)) && !exists {
		t.fail("table-conflicts", "%s reports at %s what the log has not had: %v", call.p.name,
			call.to.Format("04:05.000"), conflict)
	}
	return len(state)
}

// checkFates has the rules "table-once", "table-refused" and "table-batch". A set is stored at most once, never after a
// certain failure, and only together with its message.
func (t *tables) checkFates(final changes) {
	messages, unknown, stored := t.counts(), t.unknown(), map[string]int{}
	for _, c := range final {
		stored[c.value]++
	}
	for _, call := range t.calls {
		if call.change == nil || call.change.value == "" {
			continue
		}
		count := stored[call.change.value]
		if t.r.judges("table-once", false) && count > 1 {
			t.fail("table-once", "%v is stored %d times", call.change, count)
		}
		// A master can refuse a forwarded call that a rival has written, and that rival can prevail.
		if call.isRefused() && t.r.judges("table-refused", t.r.forwards && t.r.wasWeak(call.period)) && count > 0 {
			t.fail("table-refused", "%v is stored, but its call has failed: %v", call.change, call.err)
		}
		got := messages[call.messageID]
		if call.messageID != "" && t.r.judges("table-batch", got < count && unknown > 0) && got != count {
			t.fail("table-batch", "%v is stored %d times, and its message %d times", call.change, count, got)
		}
	}
}

// isRefused reports whether a change has failed without an effect.
func (call *tableCall) isRefused() bool {
	if call.p.r.forwards {
		return call.err != nil && !errors.Is(call.err, node.ErrUnknownOutcome)
	}
	return errors.Is(call.err, warmlog.ErrConflict) || errors.Is(call.err, kv.ErrFull)
}
