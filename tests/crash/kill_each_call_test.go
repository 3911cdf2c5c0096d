package crash_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// stepMessage returns the message of a queue offset, with a key if the plan has Keys.
func stepMessage(p *plan, id int32, off int64) *message.Message {
	m := crashMessage(id, off)
	if p.Keys {
		m.Keys = fmt.Sprintf("%d/%d", id, off)
	}
	return m
}

// appendStep appends messages to three queues in turn and writes a checkpoint after every tenth.
func appendStep(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	ctx := context.Background()
	for n := range p.Messages {
		id, off := int32(n%3), int64(0)
		must(t, s.Dispatch(ctx))
		if _, end, err := s.QueueBounds(ctx, crashTopic, id); err == nil {
			off = end
		}
		r, err := s.Append(ctx, stepMessage(p, id, off))
		if err != nil {
			report("E append: %v", err)
			return
		}
		report("A %d %d %d 1", id, r.QueueOffset, r.PhysicalOffset)
		if n%10 == 9 {
			if err := s.Checkpoint(ctx); err != nil {
				report("E checkpoint: %v", err)
			}
		}
	}
}

// expireStep runs retention.
func expireStep(_ *testing.T, _ *plan, s *warmlog.Store, report func(string, ...any)) {
	if _, err := s.Retain(context.Background()); err != nil {
		report("E retain: %v", err)
	}
}

// deleteStep deletes a queue, or a queue and then its topic.
func deleteStep(_ *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	err := s.DeleteQueue(context.Background(), doomedTopic, 1)
	if err == nil && p.Queues > 1 {
		err = s.DeleteTopic(context.Background(), doomedTopic)
	}
	if err != nil {
		report("E delete: %v", err)
	}
}

// The number of records before and after truncateStep.
const (
	beforeCut = 40
	behindCut = 10
)

// truncateStep makes the store a slave, truncates more than three segments, makes it a master again and appends
// a message.
func truncateStep(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	ctx := context.Background()
	must(t, s.SetRole(ctx, getmessage.Slave))
	n := 0
	for v, err := range s.Records(ctx, 0) {
		must(t, err)
		if n++; n > behindCut {
			if err := parts.Of(s).Truncate(ctx, v.PhysicalOffset()); err != nil {
				report("E truncate: %v", err)
			}
			break
		}
	}
	must(t, s.SetRole(ctx, getmessage.Master))
	id := int32(behindCut % 3)
	r, err := s.Append(ctx, stepMessage(p, id, behindCut/3))
	if err != nil {
		report("E append: %v", err)
		return
	}
	report("A %d %d %d 1", id, r.QueueOffset, r.PhysicalOffset)
}

// beforeTruncate prepares the store of truncateStep. Only the records that remain count as acknowledged.
func beforeTruncate(t *testing.T, p *plan) []acknowledged {
	return withMessages(beforeCut)(t, p)[:behindCut]
}

// checkTruncation checks that the log has all records, or those that truncateStep leaves.
func checkTruncation(t *testing.T, p *plan, s *warmlog.Store) {
	n := 0
	for _, err := range s.Records(context.Background(), 0) {
		must(t, err)
		n++
	}
	if n != beforeCut && n != behindCut && n != behindCut+1 {
		t.Errorf("%d records are left", n)
	}
	checkKeys(t, p, s)
}

// promoteStep makes the store a slave, applies deletions beyond the end of its log, and makes it a master again.
// The deletions then move down to the end of the log.
func promoteStep(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	ctx := context.Background()
	must(t, s.SetRole(ctx, getmessage.Slave))
	var all []warmlog.Deletion
	for id := range int32(doomedQueues) {
		all = append(all,
			warmlog.Deletion{Topic: doomedTopic, QueueID: id, Position: parts.Of(s).Ends().Written + 1000})
	}
	must(t, parts.Of(s).ApplyDeletions(all))
	must(t, s.SetRole(ctx, getmessage.Master))
	appendStep(t, p, s, report)
}

// startOverStep deletes everything and appends a message.
func startOverStep(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	ctx := context.Background()
	must(t, s.SetRole(ctx, getmessage.Slave))
	if err := parts.Of(s).StartOver(ctx); err != nil {
		report("E start over: %v", err)
		return
	}
	must(t, s.SetRole(ctx, getmessage.Master))
	r, err := s.Append(ctx, stepMessage(p, 0, 0))
	if err != nil {
		report("E append: %v", err)
		return
	}
	report("A 0 %d %d 1", r.QueueOffset, r.PhysicalOffset)
}

// beforeStartOver prepares a store without acknowledged messages.
func beforeStartOver(t *testing.T, p *plan) []acknowledged {
	withMessages(beforeCut)(t, p)
	return nil
}

// checkStartOver checks that the store has all old records, or at most the new one.
func checkStartOver(t *testing.T, p *plan, s *warmlog.Store) {
	n := 0
	for _, err := range s.Records(context.Background(), 0) {
		must(t, err)
		n++
	}
	if n > 1 && n != beforeCut {
		t.Errorf("%d records are left", n)
	}
	checkKeys(t, p, s)
}

// keptSegments is the number of segments that beforeKeepingStartOver keeps, from the second one on.
const keptSegments = 2

// beforeKeepingStartOver prepares a start-over that moves segments to quarantine, as replication does.
func beforeKeepingStartOver(t *testing.T, p *plan) []acknowledged {
	beforeStartOver(t, p)
	end := (1 + keptSegments) * p.SegmentSize
	must(t, layout.RecordGap(layout.Store(p.Dir), layout.Gap{From: p.SegmentSize, To: end, KeptTo: end}, end))
	return nil
}

// checkKeepingStartOver checks that the kept segments are all in the log, or all in quarantine.
func checkKeepingStartOver(t *testing.T, p *plan, s *warmlog.Store) {
	checkStartOver(t, p, s)
	want := keptSegments
	if _, end := s.Bounds(); end > p.SegmentSize {
		want = 0
	}
	kept, err := filepath.Glob(filepath.Join(layout.Store(s.Dir()).Quarantine(), "*-0"))
	if err != nil || len(kept) != want {
		t.Errorf("quarantine has %q, want %d segments: %v", kept, want, err)
	}
}

// readStep reads all queues. That rebuilds missing queue files.
func readStep(t *testing.T, _ *plan, s *warmlog.Store, _ func(string, ...any)) {
	for _, q := range s.Queues() {
		storetest.Messages(t, s, q.Topic, q.ID)
	}
}

// withoutQueueFiles prepares a store without the first file of one queue, without all files of another, and with
// zeroed entries in a third.
func withoutQueueFiles(t *testing.T, p *plan) []acknowledged {
	acks := withMessages(60)(t, p)
	dir := layout.Store(p.Dir).ConsumeQueue()
	must(t, os.Remove(filepath.Join(dir, crashTopic, "0", layout.FileName(0))))
	must(t, os.RemoveAll(filepath.Join(dir, crashTopic, "1")))
	storetest.WriteAt(t, filepath.Join(dir, crashTopic, "2", layout.FileName(0)), 30, make([]byte, 40))
	return acks
}

// killedWithoutState prepares a store that was killed and has no state file, so that recovery relies on the log.
func killedWithoutState(t *testing.T, p *plan) []acknowledged {
	dir := p.Dir
	p.Dir = filepath.Join(dir, "running")
	s, acks := fillStep(t, p, 60)
	killed := filepath.Join(dir, "killed")
	must(t, os.CopyFS(killed, os.DirFS(p.Dir)))
	must(t, s.Close())
	p.Dir = killed
	must(t, os.Remove(layout.Store(killed).State()))
	return acks
}

// ofRocketMQ prepares a store of a RocketMQ broker that was killed while its dispatch was behind.
func ofRocketMQ(t *testing.T, p *plan) (acks []acknowledged) {
	o := p.options()
	s := storetest.New(t, p.Dir, storetest.Options{SegmentSize: o.SegmentSize, QueueFileSize: o.QueueFileSize, IndexEntries: o.IndexEntries, Premake: true})
	for i := range 60 {
		r := s.Put(stepMessage(p, int32(i%3), int64(i/3)))
		acks = append(acks, acknowledged{r.QueueID, r.QueueOffset, r.Offset, true})
		if i == 40 {
			s.Flush()
		}
	}
	s.FlushLog()
	s.Drop()
	s.Kill()
	return acks
}

const (
	doomedQueues   = 3
	doomedMessages = 30
)

// killedStep is an operation that changes several files.
type killedStep struct {
	plan    plan
	prepare func(t *testing.T, p *plan) []acknowledged // creates the store
	check   func(t *testing.T, p *plan, s *warmlog.Store)
	calls   int // approximate number of system calls that change files
}

var killedSteps = map[string]killedStep{
	"creation":    {plan: plan{Job: "step append", Messages: 4}, calls: 70},
	"roll":        {plan: plan{Job: "step append", Messages: 12, SegmentSize: 4 << 10}, prepare: withMessages(20), calls: 90},
	"checkpoint":  {plan: plan{Job: "step append", Messages: 30}, prepare: withMessages(20), calls: 130},
	"index file":  {plan: plan{Job: "step append", Messages: 20, Keys: true}, prepare: withMessages(20), check: checkKeys, calls: 130},
	"expiry":      {plan: plan{Job: "step expire", Keep: 12 << 10, SegmentSize: 4 << 10, Keys: true}, prepare: withMessages(80), check: checkRetention, calls: 70},
	"topic":       {plan: plan{Job: "step delete", Queues: doomedQueues}, prepare: withDoomedTopic, check: checkDeletion, calls: 60},
	"queue":       {plan: plan{Job: "step delete", Queues: 1}, prepare: withDoomedTopic, check: checkDeletion, calls: 45},
	"truncate":    {plan: plan{Job: "step truncate", SegmentSize: 4 << 10, Keys: true}, prepare: beforeTruncate, check: checkTruncation, calls: 90},
	"queue files": {plan: plan{Job: "step expire", Keep: 12 << 10, SegmentSize: 4 << 10, QueueFile: 5, Keys: true}, prepare: withMessages(80), check: checkRetention, calls: 90},
	"promotion":   {plan: plan{Job: "step promote", Messages: 4}, prepare: withDoomedTopic, calls: 60},
	"start over":  {plan: plan{Job: "step restart", SegmentSize: 4 << 10, QueueFile: 5, Keys: true}, prepare: beforeStartOver, check: checkStartOver, calls: 60},
	"rebuild":     {plan: plan{Job: "step read", QueueFile: 5}, prepare: withoutQueueFiles, calls: 30},
	"recovery":    {plan: plan{Job: "open", SegmentSize: 4 << 10, QueueFile: 5, Keys: true}, prepare: killedWithoutState, check: checkKeys, calls: 60},
	"adoption":    {plan: plan{Job: "step append", Messages: 4, SegmentSize: 16 << 10, QueueFile: 5, Keys: true}, prepare: ofRocketMQ, check: checkKeys, calls: 60},
	"roll by age": {plan: plan{Job: "step age", Messages: 4}, prepare: withOldMessages, calls: 50},
	"backup":      {plan: plan{Job: "step backup", SegmentSize: 4 << 10}, prepare: withBackup, check: checkBackup, calls: 150},
	"compaction":  {plan: plan{Job: "step compact", SegmentSize: 4 << 10}, prepare: withTimers, check: checkTimers, calls: 60},
	"cut":         {plan: plan{Job: "open", SegmentSize: 4 << 10, Keys: true}, prepare: withTornTail, calls: 90},

	"start over with history": {
		plan:    plan{Job: "step restart", SegmentSize: 4 << 10, QueueFile: 5, Keys: true},
		prepare: beforeKeepingStartOver, check: checkKeepingStartOver, calls: 70,
	},
	"amended tombstones": {
		plan: plan{Job: "step delete", Queues: doomedQueues}, prepare: withLargeTables, check: checkAmended, calls: 70,
	},
	"lost deletion": {
		plan: plan{Job: "step restore", QueueFile: 5}, prepare: withDeletion, check: checkTakenBack, calls: 130,
	},
	"extended table": {plan: plan{Job: "step append", Messages: 30}, prepare: withLargeTables, calls: 140},
}

// withDeletion prepares a store whose doomed topic was deleted, and has got one message since.
func withDeletion(t *testing.T, p *plan) []acknowledged {
	acks := withDoomedTopic(t, p)
	s := storetest.Create(t, p.Dir, p.options())
	must(t, s.DeleteTopic(t.Context(), doomedTopic))
	_, err := s.Append(t.Context(), doomedMessage(0, 0))
	must(t, errors.Join(err, s.Close()))
	return acks
}

// findDeletion returns the physical offset of the first deletion record.
func findDeletion(t *testing.T, s *warmlog.Store) (at int64, ok bool) {
	for v, err := range s.Records(t.Context(), 0) {
		if must(t, err); string(v.Topic()) == warmlog.JournalTopic {
			return v.PhysicalOffset(), true
		}
	}
	return 0, false
}

// restoreStep truncates the deletion of withDeletion.
func restoreStep(t *testing.T, _ *plan, s *warmlog.Store, report func(string, ...any)) {
	must(t, s.SetRole(t.Context(), getmessage.Slave))
	at, _ := findDeletion(t, s)
	if err := parts.Of(s).Truncate(t.Context(), at); err != nil {
		report("E truncate: %v", err)
	}
}

// checkTakenBack checks that the deletion holds exactly if the log has its record.
func checkTakenBack(t *testing.T, _ *plan, s *warmlog.Store) {
	want := [doomedQueues]int64{doomedMessages, doomedMessages, doomedMessages}
	if _, isDeleted := findDeletion(t, s); isDeleted {
		want = [doomedQueues]int64{1}
	}
	for id, count := range want {
		if first, end, err := s.QueueBounds(t.Context(), doomedTopic, int32(id)); first != 0 || end != count {
			t.Errorf("queue %d has the messages %d to %d, want %d: %v", id, first, end, count, err)
		}
	}
}

// withLargeTables is withDoomedTopic with so many queues and tombstones that the store writes only their changes.
func withLargeTables(t *testing.T, p *plan) []acknowledged {
	acks := withDoomedTopic(t, p)
	s := storetest.Create(t, p.Dir, p.options())
	storetest.AddQueues(t, s, idleTopic, largeTable)
	storetest.AddTombstones(t, s, goneTopic, largeTable)
	must(t, s.Close())
	return acks
}

// largeTable is the number of queues of idleTopic, and of tombstones of goneTopic.
const largeTable = 120

var idleTopic, goneTopic = storetest.LongTopic("i"), storetest.LongTopic("g")

// checkAmended is checkDeletion for the store of withLargeTables.
func checkAmended(t *testing.T, p *plan, s *warmlog.Store) {
	if n := len(s.Deletions()); n < largeTable {
		t.Errorf("%d tombstones are left", n)
	}
	checkDeletion(t, p, s)
}

// fillStep opens a store and appends n messages.
func fillStep(t *testing.T, p *plan, n int) (*warmlog.Store, []acknowledged) {
	o := p.options()
	o.Retention = warmlog.Retention{}
	s, err := warmlog.Open(p.Dir, o)
	must(t, err)
	var acks []acknowledged
	for i := range n {
		id, off := int32(i%3), int64(i/3)
		r, err := s.Append(context.Background(), stepMessage(p, id, off))
		must(t, err)
		acks = append(acks, acknowledged{id, r.QueueOffset, r.PhysicalOffset, true})
	}
	must(t, s.Dispatch(context.Background()))
	return s, acks
}

// withMessages returns a function that creates a store of n messages and closes it.
func withMessages(n int) func(*testing.T, *plan) []acknowledged {
	return func(t *testing.T, p *plan) []acknowledged {
		s, acks := fillStep(t, p, n)
		must(t, s.Close())
		return acks
	}
}

// checkKeys checks that all messages are found by their key.
func checkKeys(t *testing.T, p *plan, s *warmlog.Store) {
	for v, err := range s.Records(context.Background(), 0) {
		must(t, err)
		found, err := s.FindByKey(context.Background(), warmlog.KeyQuery{Topic: crashTopic, Key: fmt.Sprintf("%d/%d", v.QueueID(), v.QueueOffset())})
		if err != nil || len(found.Offsets) != 1 || found.Offsets[0] != v.PhysicalOffset() {
			t.Errorf("key of the record at %d: %+v, %v", v.PhysicalOffset(), found, err)
		}
	}
}

// checkRetention checks that only whole segments are gone, and no more than the limit requires.
func checkRetention(t *testing.T, p *plan, s *warmlog.Store) {
	low, high := s.Bounds()
	if low%p.SegmentSize != 0 || low > 0 && high-low < p.Keep {
		t.Errorf("the log is [%d, %d), the limit %d", low, high, p.Keep)
	}
	checkKeys(t, p, s)
}

// withDoomedTopic prepares a store with a topic to delete, which has several queue files.
func withDoomedTopic(t *testing.T, p *plan) []acknowledged {
	s, acks := fillStep(t, p, 30)
	for off := range int64(doomedMessages) {
		for id := range int32(doomedQueues) {
			_, err := s.Append(context.Background(), doomedMessage(id, off))
			must(t, err)
		}
	}
	must(t, s.Close())
	return acks
}

func doomedMessage(id int32, off int64) *message.Message {
	m := crashMessage(id, off)
	m.Topic = doomedTopic
	return m
}

// checkDeletion checks that each queue has all of its messages or none, and that a deleted topic has no queue left.
// The next append continues the queue, or starts it at 0.
func checkDeletion(t *testing.T, p *plan, s *warmlog.Store) {
	ctx := context.Background()
	var left [doomedQueues]int64
	for id := range left {
		n := int64(0)
		for v, err := range s.Messages(ctx, doomedTopic, int32(id), 0) {
			if err != nil {
				break // unknown queue
			}
			if v.QueueOffset() != n {
				t.Errorf("queue %d: offset %d follows %d others", id, v.QueueOffset(), n)
			}
			n++
		}
		if left[id] = n; n != 0 && n != doomedMessages {
			t.Errorf("queue %d has %d of %d messages", id, n, doomedMessages)
		}
		r, err := s.Append(ctx, doomedMessage(int32(id), n))
		if must(t, err); r.QueueOffset != n {
			t.Errorf("queue %d: appended at %d after %d messages", id, r.QueueOffset, n)
		}
	}
	if left[0] != left[2] || left[1] > left[0] || p.Queues == 1 && left[0] == 0 {
		t.Errorf("messages left in the queues: %v", left)
	}
}

// withTornTail prepares a killed store with a corrupt tail and three segments of records after the corruption.
func withTornTail(t *testing.T, p *plan) []acknowledged {
	dir := p.Dir
	p.Dir = filepath.Join(dir, "running")
	s, acks := fillStep(t, p, 10)
	must(t, s.Checkpoint(context.Background()))
	must(t, s.Close())
	s, err := warmlog.Open(p.Dir, p.options())
	must(t, err)
	var places []int64
	for i := range 30 {
		id := int32(i % 3)
		_, off, err := s.QueueBounds(context.Background(), crashTopic, id)
		must(t, err)
		r, err := s.Append(context.Background(), stepMessage(p, id, off))
		must(t, err)
		must(t, s.Dispatch(context.Background()))
		places = append(places, r.PhysicalOffset)
		if i < 5 {
			acks = append(acks, acknowledged{id, r.QueueOffset, r.PhysicalOffset, true})
		}
	}
	killed := filepath.Join(dir, "killed")
	must(t, os.CopyFS(killed, os.DirFS(p.Dir)))
	must(t, s.Close())
	p.Dir = killed
	segment := layout.FileName(places[5] - places[5]%p.SegmentSize)
	storetest.WriteAt(t, filepath.Join(layout.Store(killed).CommitLog(), segment), places[5]%p.SegmentSize+90, []byte("damage"))
	return acks
}

// A process is killed after one of the system calls that an operation makes: creation of a store, segment roll,
// checkpoint, new index file, retention, deletion, truncation, role change, recovery. The next start finds the
// state before or after the operation, all acknowledged messages, and no corruption. The same holds if that
// start is killed, too, which happens in copies of the first result.
//
// The calls are chosen at random. WARMLOG_CRASH_ROUNDS=1000 tests every call as the first kill, each with one
// second kill.
func TestKillAfterEachSystemCall(t *testing.T) {
	t.Parallel()
	storetest.Each(t, killedSteps, func(t *testing.T, step killedStep) {
		rng := storetest.Chance(t)
		all := storetest.Rounds(1) >= step.calls
		mode := rng.IntN(2) == 0
		for _, flushed := range []bool{false, true} {
			var calls []int
			switch {
			case all:
				for n := range 1000 { // the loop ends with the calls of the child
					calls = append(calls, n+1)
				}
			case flushed == mode:
				for range storetest.Rounds(1) {
					calls = append(calls, 1+rng.IntN(step.calls))
				}
			}
			for _, n := range calls {
				p := step.plan
				p.Dir, p.Flushed = filepath.Join(t.TempDir(), "store"), flushed
				must(t, os.Mkdir(p.Dir, 0o755))
				var j journal
				if step.prepare != nil {
					j.acks = step.prepare(t, &p)
				}
				made := j.killAfter(t, p, n)
				for _, err := range j.errors {
					t.Errorf("the child: %s", err)
				}
				acks := j.acked(false)
				ends := map[string]plan{"": p}
				for second := range secondKills(t, rng, p, map[bool]int{false: 4, true: 1}[all]) {
					twice := p.copyOf(t)
					again := j.killAfter(t, twice, second)
					ends[fmt.Sprintf(", then after %d of %d", again, second)] = twice
				}
				for how, one := range ends {
					one.Keep = 0 // no retention during the checks
					reopen(t, one, acks, func(s *warmlog.Store) {
						if step.check != nil {
							step.check(t, &p, s)
						}
					})
					if t.Failed() {
						t.Fatalf("flushed %v, killed after call %d%s", flushed, n, how)
					}
				}
				if made < n {
					t.Logf("flushed %v: %d calls in all", flushed, made)
					if all {
						break
					}
				}
			}
		}
	})
}

// copyOf copies the store and returns a plan that only opens the copy.
func (p plan) copyOf(t *testing.T) plan {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "store")
	must(t, os.CopyFS(dir, os.DirFS(p.Dir)))
	p.Dir, p.Job = dir, "open"
	return p
}

// secondKills chooses calls of the start that follows a kill. It counts the calls in a copy, splits them into
// equal parts and yields one of each part.
func secondKills(t *testing.T, rng *rand.Rand, p plan, parts int) iter.Seq[int] {
	t.Helper()
	var j journal
	calls := j.killAfter(t, p.copyOf(t), math.MaxInt)
	if calls == 0 || len(j.errors) > 0 || !j.finished {
		t.Fatalf("the start after a kill: %d calls, %v", calls, j.errors)
	}
	parts = min(parts, calls)
	return func(yield func(int) bool) {
		for i := range parts {
			low, high := calls*i/parts, calls*(i+1)/parts
			if !yield(low + 1 + rng.IntN(high-low)) {
				return
			}
		}
	}
}
