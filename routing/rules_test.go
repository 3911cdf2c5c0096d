package routing

import (
	"fmt"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/allocs"
)

const threshold = 10 // bytes, of ReturnBelow

var (
	master = Broker{SlaveRead: true, ReturnBelow: threshold}
	slave  = Broker{ID: 2, Slave: true, SlaveRead: true, ReturnBelow: threshold}
	group  = Group{WhenSlow: AnySlave}

	two = Peer{ID: 2, Alive: true, Readable: true, End: 90} // a slave
	// The peers of a slave, with a live and a dead master.
	alive = []Peer{{ID: MasterID, Alive: true, End: 100}}
	dead  = []Peer{{ID: MasterID, End: 100}}
)

func with[T any](v T, change func(*T)) T { change(&v); return v }

// TestAnswer covers each row of the table at Rules.Answer. The last two columns show what a rule is for: without it,
// the answer is different.
func TestAnswer(t *testing.T) {
	found := Pull{Status: Found, Offset: 5, Next: 10, End: 100}
	far := with(found, func(p *Pull) { p.Suggest = true })
	near := with(found, func(p *Pull) { p.Next = 95 })
	of := func(s Status) Pull { return Pull{Status: s, Offset: 5, Next: 100, End: 100} }
	for _, row := range []struct {
		name  string
		b     Broker
		peers []Peer
		p     Pull
		want  Answer
		rule  Rules
		other Answer // without rule
	}{
		{"near", master, nil, found, Answer{ok, 0}, 0, Answer{}},
		{"far", master, []Peer{two}, far, Answer{ok, 2}, Share, Answer{ok, 0}},
		{"far, slaves must not be read", with(master, func(b *Broker) { b.SlaveRead = false }), []Peer{two}, far, Answer{ok, 0}, 0, Answer{}},
		{"far, no slave", master, nil, far, Answer{ok, 0}, Able | Share, Answer{ok, 1}},
		{"far, the slave lacks the messages", master, []Peer{with(two, func(p *Peer) { p.End = 10 })}, far, Answer{ok, 0}, Able | Steady, Answer{ok, 2}},
		{"far, the slave starts later", master, []Peer{with(two, func(p *Peer) { p.Start = 11 })}, far, Answer{ok, 0}, Able, Answer{ok, 2}},
		{"far, the slave would return it", master, []Peer{with(two, func(p *Peer) { p.ReturnBelow = 40 })}, far, Answer{ok, 0}, Steady, Answer{ok, 2}},
		{"far, the slave has few of the messages", master, []Peer{with(two, func(p *Peer) { p.End = 30 })}, far, Answer{ok, 0}, Steady, Answer{ok, 2}},
		{"far, the slave must not be read", master, []Peer{with(two, func(p *Peer) { p.Readable = false })}, far, Answer{ok, 0}, Able, Answer{ok, 2}},
		{"far, the slave is dead", master, []Peer{with(two, func(p *Peer) { p.Alive = false })}, far, Answer{ok, 0}, Able, Answer{ok, 2}},
		{"far, nothing matches", master, []Peer{two}, with(far, func(p *Pull) { p.Status = NoMatchedMessage }), Answer{retry, 0}, Steady, Answer{retry, 2}},
		{"at the end", master, []Peer{two}, of(OffsetOverflowOne), Answer{none, 0}, 0, Answer{}},

		{"slave, much left", slave, alive, found, Answer{ok, 2}, Steady, Answer{ok, 0}},
		{"slave, much left, nothing matches", slave, alive, with(found, func(p *Pull) { p.Status = NoMatchedMessage }), Answer{retry, 2}, Steady, Answer{retry, 0}},
		{"slave, little left", slave, alive, near, Answer{ok, 0}, 0, Answer{}},
		{"slave, little left, on disk", slave, alive, with(near, func(p *Pull) { p.Suggest = true }), Answer{ok, 0}, Steady, Answer{ok, 2}},
		{"slave, at its end", slave, alive, of(OffsetOverflowOne), Answer{none, 0}, Hold, Answer{retry, 0}},
		{"slave, at its end, far behind the master", slave, []Peer{with(alive[0], func(p *Peer) { p.End = 200 })}, of(OffsetOverflowOne), Answer{retry, 0}, Able, Answer{none, 0}},
		{"slave, above its end", slave, alive, of(OffsetOverflowBadly), Answer{none, 0}, Hold, Answer{retry, 0}},
		{"slave, unknown queue", slave, alive, of(NoMessageInQueue), Answer{none, 0}, Hold, Answer{retry, 0}},
		{"slave, below its first message", slave, alive, of(OffsetTooSmall), Answer{retry, 0}, 0, Answer{}},
		{"slave that must not be read", with(slave, func(b *Broker) { b.SlaveRead = false }), alive, found, Answer{retry, 0}, Able, Answer{busy, NoBroker}},

		{"slave alone", slave, dead, near, Answer{ok, 2}, Hold, Answer{ok, 0}},
		{"slave alone, at its end", slave, dead, of(OffsetOverflowOne), Answer{none, 0}, Able, Answer{none, 2}},
		{"slave alone, held", slave, dead, of(OffsetOverflowOne), Answer{none, 0}, Hold, Answer{retry, 0}},
		{"slave alone, above its end", slave, dead, of(OffsetOverflowBadly), Answer{none, 0}, Able, Answer{none, 2}},
		{"slave alone, unknown queue", slave, dead, of(NoMessageInQueue), Answer{none, 0}, Able, Answer{none, 2}},
		{"slave alone, progress was reset", slave, dead, of(OffsetReset), Answer{moved, 2}, Hold, Answer{retry, 0}},
		{"slave, progress was reset", slave, alive, of(OffsetReset), Answer{moved, 0}, Hold, Answer{retry, 0}},
		{"slave alone, below its start", slave, dead, of(OffsetTooSmall), Answer{retry, 0}, Able, Answer{retry, 2}},
		{"slave alone, below its first message, with OffsetCheck", with(slave, func(b *Broker) { b.OffsetCheck = true }), dead, of(OffsetTooSmall), Answer{moved, 2}, Hold, Answer{retry, 0}},
		{"slave alone that must not be read", with(slave, func(b *Broker) { b.SlaveRead = false }), dead, found, Answer{busy, NoBroker}, 0, Answer{}},
	} {
		if got := Rules(0).Answer(row.b, group, row.p, Reader{}, row.peers); got != row.want {
			t.Errorf("%s: %v, not %v", row.name, got, row.want)
		}
		const all = Able | Share | Near | Hold | Steady
		if got := (all &^ row.rule).Answer(row.b, group, row.p, Reader{}, row.peers); row.rule != 0 && got != row.other {
			t.Errorf("%s, without the rule: %v, not %v", row.name, got, row.other)
		}
	}
}

// In every combination of slaves, a consumer is sent to a slave that can serve it, or to the master if none can.
func TestOnlyUsableBrokersAreSuggested(t *testing.T) {
	states := []func(*Peer){
		func(*Peer) {},
		func(p *Peer) { p.Alive = false },
		func(p *Peer) { p.End = 10 }, // far behind
		func(p *Peer) { p.Readable = false },
		func(p *Peer) { p.Start = 11 },
		func(p *Peer) { p.ID = MasterID }, // absent
	}
	far := Pull{Status: Found, Suggest: true, Next: 10, End: 1000}
	suggested := map[int64]int{}
	for n := range len(states) * len(states) * len(states) {
		var peers []Peer
		usable := map[int64]bool{}
		for i, id := range []int64{1, 2, 7} {
			state := n
			for range i {
				state /= len(states)
			}
			state %= len(states)
			usable[id] = state == 0
			peers = append(peers, with(Peer{ID: id, Alive: true, Readable: true, End: 1000}, states[state]))
		}
		for _, chosen := range []int64{MasterID, AnySlave, 2, 7, 9} {
			for queue := range int32(8) {
				to := Rules(0).Answer(master, Group{WhenSlow: chosen}, far, Reader{QueueID: queue}, peers).Broker
				suggested[to]++
				switch {
				case chosen == MasterID && to != MasterID,
					chosen != AnySlave && usable[chosen] && to != chosen,
					to != MasterID && !usable[to],
					to == MasterID && chosen != MasterID && (usable[1] || usable[2] || usable[7]):
					t.Errorf("%+v, WhenSlow %d: sent to %d", peers, chosen, to)
				}
			}
		}
	}
	if len(suggested) != 4 {
		t.Error("sent to ", suggested)
	}
}

// The configured slave of a group is used if it can serve. Otherwise another slave is, if the rule Share is active.
func TestConfiguredSlave(t *testing.T) {
	far := Pull{Status: Found, Suggest: true, End: 100}
	seven := with(two, func(p *Peer) { p.ID = 7 })
	for _, row := range []struct {
		chosen int64
		peers  []Peer
		rules  Rules
		want   int64
	}{
		{7, []Peer{two, seven}, 0, 7},
		{2, []Peer{two, seven}, 0, 2},
		{MasterID, []Peer{two, seven}, 0, MasterID},
		{7, []Peer{two}, 0, 2},
		{7, []Peer{two, with(seven, func(p *Peer) { p.Alive = false })}, 0, 2},
		{7, []Peer{with(seven, func(p *Peer) { p.End = 0 })}, 0, MasterID},
		{7, []Peer{two}, Able, MasterID},
		{AnySlave, []Peer{two}, Able, MasterID},
		{2, []Peer{two, seven}, Able, 2},
		{9, []Peer{two}, Hold, 9},
	} {
		for queue := range int32(20) {
			if got := row.rules.Answer(master, Group{WhenSlow: row.chosen}, far, Reader{QueueID: queue}, row.peers); got != (Answer{ok, row.want}) {
				t.Errorf("%+v, queue %d: %v", row, queue, got)
			}
		}
	}
}

// Readers are distributed over the slaves. If a slave dies, only its readers move.
func TestSlavesShareReaders(t *testing.T) {
	var peers []Peer
	for _, id := range []int64{1, 2, 7} {
		peers = append(peers, Peer{ID: id, Alive: true, Readable: true, End: 100, Zone: fmt.Sprint("zone", id)})
	}
	sent := func(r Reader) int64 {
		return Rules(0).Answer(master, group, Pull{Status: Found, Suggest: true, End: 100}, r, peers).Broker
	}
	const readers = 3000
	count, before := map[int64]int{}, make([]int64, readers)
	for i := range before {
		before[i] = sent(Reader{Group: "g", Topic: "t", QueueID: int32(i)})
		count[before[i]]++
	}
	for _, id := range []int64{1, 2, 7} {
		if count[id] < readers/4 {
			t.Errorf("slave %d has %d of %d readers", id, count[id], readers)
		}
	}
	peers[1].Alive = false
	for i, was := range before {
		now := sent(Reader{Group: "g", Topic: "t", QueueID: int32(i)})
		if now != was && was != 2 || now == 2 {
			t.Fatalf("reader %d went from %d to %d", i, was, now)
		}
		if near := sent(Reader{Group: "g", QueueID: int32(i), Zone: "zone7"}); near != 7 {
			t.Fatalf("reader %d of zone 7 is sent to %d", i, near)
		}
		if far := sent(Reader{Group: "g", QueueID: int32(i), Zone: "zone2"}); far != 1 && far != 7 {
			t.Fatalf("reader %d of zone 2, whose slave is dead, is sent to %d", i, far)
		}
	}
}

// A consumer reads as fast as the log grows, at the distance where the master sends it to the slave. The lag of the
// slave varies. The consumer must not alternate between both.
func TestConsumersDoNotAlternate(t *testing.T) {
	const pulls = 6000
	for _, row := range []struct {
		name            string
		far             int64 // at a larger distance from the end, messages are read from disk
		rules           Rules
		atMost, atLeast int // changes of the broker
	}{
		{"all on disk", -1, 0, 1, 1},
		{"by distance", 2 * threshold, 0, 1, 1},
		{"by distance, without the rule", 2 * threshold, Able | Share | Hold, pulls, pulls / 10},
		{"by distance, like RocketMQ", 2 * threshold, RocketMQ, pulls, pulls / 10},
	} {
		at, end, changes, broker := int64(0), int64(2*threshold+2), 0, int64(MasterID)
		for i := range int64(pulls) {
			end += i % 3 // one on average
			b, peers, log := master, []Peer{{ID: 1, Alive: true, Readable: true, End: end - i%4}}, end
			if broker != MasterID {
				b, peers, log = with(slave, func(b *Broker) { b.ID = 1 }), alive, end-i%4
			}
			at++
			p := Pull{Status: Found, Next: at, End: log, Suggest: log-at > row.far}
			if to := row.rules.Answer(b, group, p, Reader{}, peers).Broker; to != broker {
				broker = to
				changes++
			}
		}
		if changes > row.atMost || changes < row.atLeast {
			t.Errorf("%s: the consumer changed its broker %d times in %d pulls", row.name, changes, pulls)
		}
	}
}

func TestParseRules(t *testing.T) {
	for names, want := range map[string]Rules{"balanced": 0, "rocketmq": RocketMQ, "hold": Hold, "share,near,able": Share | Near | Able} {
		if got, err := ParseRules(names); got != want || err != nil {
			t.Errorf("%s: %v, %v", names, got, err)
		}
	}
	for _, names := range []string{"", "hold,", "Hold", "balanced,hold"} {
		if got, err := ParseRules(names); err == nil {
			t.Errorf("%q: %v", names, got)
		}
	}
}

// Answer is on the hot path of pulls.
func TestAnswerAllocatesNothing(t *testing.T) {
	peers := []Peer{two, with(two, func(p *Peer) { p.ID = 7 })}
	far := Pull{Status: Found, Suggest: true, End: 100}
	reader := Reader{Group: "billing", Topic: "Orders", Zone: "north"}
	if n := allocs.PerCall(t, func() { Rules(0).Answer(master, group, far, reader, peers) }).Objects; n != 0 {
		t.Errorf("%v allocations", n)
	}
}
