//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// tableSeeds are the fixed seeds with tables, beside the aimed ones.
var tableSeeds = []uint64{206, 239, 256, 291, 443}

// usesTables reports whether a seed has tables. Half of these seeds forward. All other fixed seeds are left out,
// because the planted bugs need their histories.
func usesTables(seed uint64) bool {
	isAimedElsewhere := aims[seed] != "" && aims[seed] != "lost-value" && aims[seed] != "late-drop"
	isChosen := seed%17 == 1 || seed%17 == 2
	return isChosen && seed > slices.Max(forwardingSeeds) && !isAimedElsewhere && !isOmitted("tables")
}

// withTables adds tables to a configuration. Small segments and limits make the master copy their values often.
func (c config) withTables(plan *rand.Rand) config {
	if plan.IntN(4) > 0 {
		c.segment = min(c.segment, 64<<10)
	}
	if plan.IntN(3) == 0 && !c.hasFeature("limits") && !isOmitted("limits") {
		c.features = slices.Insert(c.features, 0, feature{name: "limits", add: addLimits})
	}
	c.features = append(c.features, feature{name: "tables", add: addTables})
	return c
}

const lastingTable, droppedTable, countsTable = "lasting", "dropped", "counts"

// Clients compete for the hot keys. A cool key is usually copied before its next change, and a fixed one is set once.
var (
	tableNames = []string{lastingTable, droppedTable}
	hotKeys    = []string{"hot/0", "hot/1"}
	coolKeys   = []string{"cool/0", "cool/1", "cool/2", "cool/3", "cool/4", "cool/5"}
	fixedKeys  = []string{"fixed/0", "fixed/1"}
	tableKeys  = slices.Concat(coolKeys, fixedKeys, hotKeys) // sorted
)

// tables are the clients of package kv. tables_rules_test.go has their rules.
type tables struct {
	*topic              // has the messages that share a batch with a change
	calls  []*tableCall // of this round, in the order of their answers
}

// tableCall is a change or a read of a table that has returned.
type tableCall struct {
	period
	p   *process
	err error
	// earlier is the number of calls that had returned before it began. Many of them can share its time.
	earlier int
	// isAtMaster is set if the node was a master when the call began.
	isAtMaster bool
	// These are of a change. Its version is known if the answer has it. messageID is empty unless it is in a batch.
	change    *change
	messageID string
	origins   []origin
	// read is nil for a change.
	read *tableRead
}

func addTables(r *run) {
	t := &tables{topic: r.topic("changes", 1).watch()}
	r.tables = t
	for range 2 {
		r.operation(3*time.Second, func() { t.change(someCell()) })
	}
	r.operation(5*time.Second, t.compete)
	r.operation(4*time.Second, t.raceCopy)
	r.operation(2*time.Minute, func() { t.atWriter(t.drop) })
	r.operation(time.Second, func() { _ = r.atAnyNode(t.look) })
	r.operation(3*time.Second, func() { _ = r.atMaster(t.syncAndLook) })
	r.preludes = append(r.preludes, t.rush)
	for _, name := range tableNames {
		w := &watcher{tables: t, table: name, prefix: pick(r.plan, "", "", "hot/")}
		r.remote(func() error { return r.atAnyNode(w.watch) })
	}
	t.withOffsets("counter", true).consume(node.ConsumeOptions{Results: new(node.Results), MaxMessages: 1}, count)
	r.rule(t.checkCalls)
	r.rule(func() { r.await(r.running, goal{name: "table-agrees", check: t.showsAll}) })
}

// count is the function of a consumer that counts its batches in a table, without expecting a version.
func count(p *process, results *node.Results, _ []message.View) {
	ctx, cancel := context.WithTimeout(p.ctx, callTimeout)
	defer cancel()
	table := openTable(p.Store(), countsTable)
	e, err := table.Get(ctx, "batches")
	if err == nil || errors.Is(err, kv.ErrNotFound) { // otherwise this batch does not count
		batches, _ := strconv.Atoi(string(e.Value)) // 0 at first
		results.Add(table.SetMessage("batches", []byte(strconv.Itoa(batches+1)), kv.Any))
	}
}

func someCell() cell {
	return cell{oneOf(tableNames...), oneOf(oneOf(hotKeys, hotKeys, hotKeys, tableKeys)...)}
}

func openTable(s *warmlog.Store, name string) *kv.Table {
	table, err := kv.Open(s, name)
	check(err)
	return table
}

// youngBytes returns by how much the log of a master may grow before it copies a value. It is 0 without tables.
func (p *process) youngBytes() int64 {
	const patience = 6 // so that the copies add at most a fifth
	return patience * parts.Of(p.Store()).Tables.Costs().Bytes.Load()
}

// mayKeepYoungValues reports whether the log of a node has grown too little since its oldest segment for a copy of the
// values in that.
func (p *process) mayKeepYoungValues() bool {
	if p.r.tables == nil {
		return false
	}
	log, grown := parts.Of(p.Store()).Log, int64(0)
	for _, s := range log.Segments()[1:] {
		grown += min(log.Blank(s), log.Max()) - s.Base
	}
	return grown < p.youngBytes() && p.Store().Stats().KeptBy != ""
}

// atWriter makes a request at the first node that takes it: the master, or any node that forwards.
func (t *tables) atWriter(do request) {
	_ = t.r.atMaster(func(ctx context.Context, p *process) error { return finalUnlessSlave(do(ctx, p)) })
}

// change sets or deletes a key, often on the condition that it has the version which the node shows.
func (t *tables) change(at cell) {
	t.atWriter(func(ctx context.Context, p *process) error {
		expected := kv.Any
		if chance(2) {
			expected, _ = t.get(ctx, p, at, 0) // after an error it expects an absent key
		}
		return t.write(ctx, p, at, expected)
	})
}

// compete lets several clients expect the same version at once.
func (t *tables) compete() {
	at := cell{oneOf(tableNames...), oneOf(hotKeys...)}
	t.atWriter(func(ctx context.Context, p *process) error {
		expected, err := t.get(ctx, p, at, 0)
		if err == nil {
			concurrently(3, func() {
				t.atWriter(func(ctx context.Context, p *process) error { return t.write(ctx, p, at, expected) })
			})
		}
		return err
	})
}

// raceCopy changes a cool key while retention may copy it.
func (t *tables) raceCopy() {
	p := t.r.leader()
	if p == nil {
		return
	}
	p.loops.Go(func() {
		time.Sleep(rand.N(2 * latency))
		_, _ = p.Store().Retain(p.ctx) // the goals report a failure
	})
	at := cell{oneOf(tableNames...), oneOf(coolKeys...)}
	_ = p.call(t.r.ctx, func(ctx context.Context, p *process) error { return t.write(ctx, p, at, kv.Any) })
}

// rush returns while some changes are on their way, so that a fault strikes between their records and their answers.
func (t *tables) rush() {
	for range 3 {
		t.r.busy++
		go func() {
			t.change(someCell())
			t.r.busy--
		}()
	}
	time.Sleep(latency + rand.N(4*latency))
}

// write makes one change, alone or with a message. Then it often reads the key, and must see that change.
func (t *tables) write(ctx context.Context, p *process, at cell, expected kv.Version) error {
	m, id := t.message()
	m.UniqueKey = ""
	table, value := openTable(p.Store(), at.table), m.Body[:min(len(m.Body), oneOf(20, 400, 400, 3000))]
	isFixed := slices.Contains(fixedKeys, at.key)
	if isFixed {
		expected = kv.Absent
	}
	c := &change{cell: at, value: string(value), expected: expected}
	call := t.begin(p)
	var err error
	switch way := rand.N(8); {
	case way == 0 && !isFixed:
		c.value, err = "", table.DeleteIf(ctx, at.key, expected)
	case way < 4:
		call.messageID = id
		c.version, err = putWith(ctx, p, table.SetMessage(at.key, value, expected), m)
	default:
		c.version, err = table.SetIf(ctx, at.key, value, expected)
	}
	t.endChange(call, c, err)
	if chance(2) {
		_, _ = t.get(ctx, p, at, 0)
	}
	return err
}

// putWith stores a change and a message in either order.
func putWith(ctx context.Context, p *process, change, m *message.Message) (kv.Version, error) {
	place := rand.N(2)
	placed, err := p.Put(ctx, warmlog.PutOptions{}, slices.Insert([]*message.Message{m}, place, change)...)
	if err != nil {
		return kv.Absent, err
	}
	return kv.VersionOf(placed[place]), nil
}

func (t *tables) drop(ctx context.Context, p *process) error {
	call := t.begin(p)
	err := openTable(p.Store(), droppedTable).Drop(ctx)
	t.endChange(call, &change{cell: cell{table: droppedTable}, expected: kv.Any}, err)
	return err
}

func (t *tables) begin(p *process) *tableCall {
	t.r.observe()
	return &tableCall{period: period{from: time.Now()}, p: p, earlier: len(t.calls), isAtMaster: p.reign != nil}
}

// endChange notes the answer to a change. That of a dead process reaches no caller.
func (t *tables) endChange(call *tableCall, c *change, err error) {
	if call.p.isDead {
		err = node.ErrUnknownOutcome
	}
	call.to, call.change, call.err = time.Now(), c, err
	call.origins = t.r.originsOf(call.period, int64(c.version))
	t.calls = append(t.calls, call)
	t.r.log("%s: the change %v returns %v", call.p.name, c, err)
}

// syncAndLook reads after Sync, and must see all that any node has acknowledged before.
func (t *tables) syncAndLook(ctx context.Context, p *process) error {
	earlier := len(t.calls)
	if err := p.Sync(ctx); err != nil {
		return finalUnlessSlave(err)
	}
	_, err := t.get(ctx, p, someCell(), earlier)
	return finalUnlessSlave(err)
}

// look reads a key, or a page of a table.
func (t *tables) look(ctx context.Context, p *process) error {
	if chance(2) {
		_, err := t.get(ctx, p, someCell(), 0)
		return err
	}
	o := kv.ListOptions{Prefix: oneOf("", "", "cool/"), After: oneOf("", oneOf(tableKeys...)), Limit: oneOf(0, 3)}
	return t.list(ctx, p, oneOf(tableNames...), o)
}

// get reads a key. synced is the number of calls that a Sync before it has covered.
func (t *tables) get(ctx context.Context, p *process, at cell, synced int) (kv.Version, error) {
	call, first := t.begin(p), p.visibleEnd()
	e, err := openTable(p.Store(), at.table).Get(ctx, at.key)
	if errors.Is(err, kv.ErrNotFound) {
		err = nil
	}
	t.endRead(call, &tableRead{found: excerpt{at.table, []kv.Entry{e}}, synced: synced}, first, err)
	return e.Version, err
}

func (t *tables) list(ctx context.Context, p *process, name string, o kv.ListOptions) error {
	call, first := t.begin(p), p.visibleEnd()
	found, err := t.listIn(ctx, p.Store(), name, o)
	t.endRead(call, &tableRead{found: found}, first, err)
	return err
}

// listIn returns a page of a table, with the absent keys in its range.
func (t *tables) listIn(ctx context.Context, s *warmlog.Store, name string, o kv.ListOptions) (excerpt, error) {
	var listed []kv.Entry
	for e, err := range openTable(s, name).List(ctx, o) {
		if err != nil {
			return excerpt{}, fmt.Errorf("key %q: %w", e.Key, err)
		}
		listed = append(listed, e)
	}
	found, rest := excerptOf(name, o, listed)
	if len(rest) > 0 {
		t.fail("table-reads", "the list %+v of %s has %q out of its place", o, name, rest[0].Key)
	}
	return found, nil
}

// showsAll returns an error unless a node can read all tables. The rule "table-reads" judges their entries.
func (t *tables) showsAll(p *process) error {
	ctx, cancel := context.WithTimeout(p.ctx, callTimeout)
	defer cancel()
	if _, isKnown := p.visibleEnd().changes(); !isKnown {
		return errors.New("the simulation has no transcript of its log")
	}
	all := kv.ListOptions{}
	return errors.Join(t.list(ctx, p, lastingTable, all), t.list(ctx, p, droppedTable, all))
}
