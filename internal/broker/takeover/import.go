package takeover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

const (
	// maxImportedID separates the IDs of imported timers, which are physical offsets, from the scheduler's own, which
	// are times in ns.
	maxImportedID = 1 << 60
	// timersPerCommit limits the timers that slaves may lack.
	timersPerCommit = 1024
)

var timersKey = journal.Key{Kind: journal.Timers}

// importRun is one attempt to write the results of a scan to the journal.
type importRun struct {
	*scan
	store    *warmlog.Store
	journal  *journal.Journal
	class    work.Class // of its writes
	term     int64
	progress importProgress // before the run
	// end is the end of the log before the run, and sourceEnd the result of that function.
	end, sourceEnd int64
	imported       Work
}

// do is Journal.Do within the term of the run.
func (r *importRun) do(ctx context.Context, f func(*journal.State) error) error {
	return r.journal.Do(ctx, r.class, func(st *journal.State) error {
		if st.Term() != r.term {
			return fmt.Errorf("%w: the role has changed", warmlog.ErrRole)
		}
		return f(st)
	})
}

// record advances a row of the progress to the end. A log without records of RocketMQ needs none.
func (r *importRun) record(ctx context.Context, id progressRow) error {
	if r.sourceEnd == 0 {
		return nil
	}
	return r.write(ctx, advance(id, r.end))
}

// write writes changes without a message.
func (r *importRun) write(ctx context.Context, changes ...journal.Change) error {
	return r.do(ctx, func(st *journal.State) error { return st.Write(ctx, r.class, nil, changes...) })
}

// commit waits until the writes so far have the store's durability and replicas.
func (r *importRun) commit(ctx context.Context) error {
	return r.journal.Commit(ctx, r.class, func(*journal.State) error { return nil })
}

// begin makes slaves keep their segments, and continue the import if they become the master.
func (r *importRun) begin(ctx context.Context) error {
	if r.sourceEnd == 0 {
		return nil
	}
	oldest, _ := r.store.Bounds()
	if err := parts.Of(r.store).Work.Hold(ctx, oldest); err != nil {
		return err
	}
	return r.write(ctx, advance(completeRow, r.progress.complete))
}

// importPops gives the popping groups their positions and leases.
func (r *importRun) importPops(ctx context.Context) error {
	var earlier []target // RocketMQ may have settled their leases since
	err := r.do(ctx, func(st *journal.State) error {
		for k := range st.Keys() {
			if k.Kind == journal.Leases && InheritedProgress(st, k.Group, k.Topic, k.QueueID) > 0 {
				earlier = append(earlier, target{k.Group, k.Topic, k.QueueID})
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	positions, err := r.positions(ctx, earlier)
	if err != nil {
		return err
	}
	for at, p := range positions {
		err := r.do(ctx, func(st *journal.State) error {
			return st.Write(ctx, r.class, nil, r.merge(st, at, p)...)
		})
		if err != nil {
			return fmt.Errorf("group %s in %s/%d: %w", at.group, at.topic, at.queue, err)
		}
	}
	return r.record(ctx, popsRow)
}

// merge returns the changes that add RocketMQ's position to that in the journal, which exists if the store has moved
// back and forth, or if an import is repeated. Each prefix of the changes is safe, because the cursor moves last.
func (r *importRun) merge(st *journal.State, at target, p *position) (changes []journal.Change) {
	key := func(kind journal.Kind) journal.Key {
		return journal.Key{Kind: kind, Group: at.group, Topic: at.topic, QueueID: at.queue}
	}
	cursor, begun := st.Table(key(journal.Cursors)).First()
	version, _ := st.Table(key(journal.Versions)).First()
	stamp := r.tables.Progress.Stamp(at.topic, at.group, at.queue)
	if begun && stamp > version.Value { // a reset waits for the next pop
		return nil
	}
	leases := key(journal.Leases)
	for row := range st.Table(leases).All() {
		if _, isOpen := p.leases[row.ID]; row.ID < p.committed && !isOpen && r.isComplete() {
			changes = append(changes, journal.Change{Op: journal.Delete, Key: leases, Row: journal.Row{ID: row.ID}})
		}
	}
	for offset, l := range p.leases {
		if r.progress.hasLease(l) || l.physical < 0 && offset < cursor.Value {
			delete(p.leases, offset)
			continue
		}
		row := journal.Row{ID: offset, Due: l.until, Value: l.attempts, Token: l.token}
		changes = append(changes, journal.Change{Key: leases, Row: row})
	}
	r.imported.add(p, r.progress)
	if len(changes) == 0 && p.isSaved && p.next == p.committed && (!p.isRetry || p.next == p.end) {
		return nil // the progress says it all
	}
	version = journal.Row{Value: max(stamp, version.Value), Due: p.committed}
	return append(changes,
		journal.Change{Key: key(journal.Versions), Row: version},
		journal.Change{Key: key(journal.Cursors), Row: journal.Row{Value: max(p.next, cursor.Value)}})
}

// InheritedProgress returns the progress that RocketMQ had saved for a group when its pops were imported, or 0. It is
// above the imported leases, and is no sign that a pull consumer has passed them. A seek of the group clears it.
func InheritedProgress(st *journal.State, group, topic string, queue int32) int64 {
	row, _ := st.Table(journal.Key{Kind: journal.Versions, Group: group, Topic: topic, QueueID: queue}).First()
	return row.Due
}

// reviewTimers compares the timers of earlier imports with the scan. It deletes those that RocketMQ has delivered or
// recalled since, and keeps the others from being imported again.
func (r *importRun) reviewTimers(ctx context.Context) error {
	var ids []int64
	err := r.do(ctx, func(st *journal.State) error {
		for row := range st.Table(timersKey).All() {
			if row.ID < maxImportedID {
				ids = append(ids, row.ID)
			}
		}
		return nil
	})
	slices.Sort(ids)
	for i := 0; i < len(ids) && err == nil; i++ {
		err = r.do(ctx, func(st *journal.State) error { return r.reviewTimer(ctx, st, ids[i]) })
	}
	return err
}

func (r *importRun) reviewTimer(ctx context.Context, st *journal.State, id int64) error {
	row, waits := st.Table(timersKey).Get(id)
	if !waits {
		return nil
	}
	v, err := st.Attached(row)
	if v == nil {
		return err
	}
	oldest, _ := r.store.Bounds()
	if r.timers.remove(waitingIdentity(v)) || id <= oldest || !r.isComplete() { // the scan may not have seen it
		return nil
	}
	deletion := journal.Change{Op: journal.Delete, Key: timersKey, Row: journal.Row{ID: id}}
	return st.Write(ctx, r.class, nil, deletion)
}

// importTimers appends the waiting messages to the journal, as the scheduler does.
func (r *importRun) importTimers(ctx context.Context) error {
	for i, t := range r.timers.list(r.progress) {
		v, _, err := r.store.Record(t.last, nil)
		if err == nil {
			err = r.do(ctx, func(st *journal.State) error { return r.importTimer(ctx, st, &v) })
		}
		if errors.Is(err, warmlog.ErrInvalid) { // the store takes no copy of it
			r.reportLoss("timer message of RocketMQ", t.last, err)
			err = r.write(ctx, advance(timersRow, t.last+1))
		}
		if err == nil && (i+1)%timersPerCommit == 0 {
			err = r.commit(ctx)
		}
		if err != nil {
			return fmt.Errorf("timer message at %d: %w", t.last, err)
		}
	}
	return nil
}

func (r *importRun) importTimer(ctx context.Context, st *journal.State, v *message.View) error {
	name, queue := destinationOf(v)
	topic := string(name)
	if st.Generation(topic, queue) > v.PhysicalOffset() { // deleted with its topic
		return nil
	}
	row := journal.Row{
		ID: v.PhysicalOffset() + 1, Due: dueOf(v),
		Value: st.Stamp(topic, queue), Token: journal.Destination(topic, queue),
	}
	m := journal.MessageOf(v, journal.PropSource)
	m.Topic, m.QueueID = warmlog.JournalTopic, journal.BodyQueue
	source := message.Property{Name: journal.PropSource, Value: strconv.FormatInt(row.ID, 10)}
	m.Properties = append(m.Properties, source)
	attach := journal.Change{Op: journal.Attach, Key: timersKey, Row: row}
	err := st.Write(ctx, r.class, m, attach, advance(timersRow, row.ID))
	if err == nil {
		r.imported.Timers++
	}
	return err
}

func (r *importRun) reportLoss(what string, physical int64, cause error) {
	parts.Of(r.store).Health.ReportLoss(health.Loss{What: what, Offset: physical, Cause: cause})
}

// finish records that the import is complete, and syncs the log.
func (r *importRun) finish(ctx context.Context) error {
	if err := r.record(ctx, completeRow); err != nil {
		return err
	}
	if n := r.unreadable + r.timers.dropped + r.pops.dropped; n > 0 {
		what := fmt.Sprintf("%d timer messages or pops of RocketMQ", n)
		r.reportLoss(what, -1, errors.New("their records are unreadable, or exceed the limit of an import"))
	}
	if n := r.pops.foreignPops(); n > 0 {
		r.reportLoss(fmt.Sprintf("%d open pops of RocketMQ", n), -1, errors.New("they belong to another broker name"))
	}
	if err := r.commit(ctx); err != nil {
		return err
	}
	return parts.Of(r.store).Flush(ctx, parts.Of(r.store).Ends().Written)
}
