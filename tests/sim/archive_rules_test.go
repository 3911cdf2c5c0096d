//go:build linux

package sim_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/offline"
)

// These rules look into the bucket, as the commands verify and restore do.

// snapshot has the objects of the log at one instant.
type snapshot struct {
	*archived.Client
	objects bucket
	heads   []archived.Published
}

// ownObjects returns a copy of the bucket without the foreign objects.
func (a *archiving) ownObjects() bucket {
	own := maps.Clone(a.objects)
	for key := range a.foreign {
		delete(own, key)
	}
	return own
}

func (a *archiving) snapshot() snapshot {
	s := snapshot{objects: a.ownObjects()}
	s.Client = archived.NewClient(s.objects, 1<<20)
	var err error
	if s.heads, err = s.Heads(a.r.ctx); err != nil || len(s.heads) == 0 {
		a.r.abort("keeps-objects", "the bucket has no head: %v", err)
	}
	return s
}

// checkHeads checks that each published head has all its objects, also that of a master which was replaced.
func (a *archiving) checkHeads() {
	s := a.snapshot()
	defer s.Close()
	for _, head := range s.heads {
		a.r.judges("keeps-objects", false)
		freed := a.freedOf(s, head.Root)
		for err := range s.Verify(a.r.ctx, head.Root) {
			if !slices.ContainsFunc(freed, func(key string) bool { return strings.Contains(err.Error(), key) }) {
				a.r.abort("keeps-objects", "%s: %v", head.Key, err)
			}
		}
	}
}

// freedOf returns the keys of the missing objects that a root may list, because the bucket has refused its successor.
// They have only removed messages.
func (a *archiving) freedOf(s snapshot, root *archived.Root) (keys []string) {
	if !a.isCramped {
		return nil
	}
	lacks, err := s.Lacks(a.r.ctx, root)
	check(err)
	for _, l := range lacks {
		if !slices.ContainsFunc(l.Losses, a.mustKeep) {
			keys = append(keys, l.Key)
		}
	}
	return keys
}

// settle checks the archive at the end of a round.
func (a *archiving) settle() {
	r := a.r
	a.checkHeads()
	r.await(r.running, goal{name: "shrinks", check: r.hasShrunk})
	r.await(r.onlyLeader, goal{name: "publishes", check: a.hasPublished})
	if a.isCramped {
		r.await(r.onlyLeader, goal{name: "flushes", check: flushArchive})
		a.isCramped = false
		a.checkHeads()
	}
	if r.plan.IntN(2) == 0 {
		if r.catalogue != nil { // a change of a topic causes no upload, so the bucket may still have the former entry
			r.await(r.onlyLeader, goal{name: "flushes", check: flushArchive})
		}
		a.checkRestore()
	}
	if r.plan.IntN(rounds) == 0 || a.mustSweep { // it takes long
		a.mustSweep = false
		r.await(r.onlyLeader, goal{name: "sweeps", check: a.hasSwept})
	}
}

func flushArchive(p *process) error {
	ctx, cancel := context.WithTimeout(p.ctx, goalLimit)
	defer cancel()
	return p.Store().FlushArchive(ctx)
}

func hasArchived(p *process) error {
	if s := p.Store().Stats().Archive; s.Lag > 0 {
		return fmt.Errorf("%+v", *s)
	}
	return nil
}

// hasShrunk returns an error while a log exceeds its limit by more than the journal may keep.
func (r *run) hasShrunk(p *process) error {
	s, limit := p.Store().Stats(), r.limits.own[p.machine].MaxBytes
	var size int64 // without the blanks of rolled segments
	for v, err := range p.Store().Records(r.ctx, s.Min) {
		if err != nil {
			return err
		}
		size += int64(len(v.Raw()))
	}
	if limit <= 0 || size <= limit+2*r.segment {
		return nil
	}
	isForJournal := func(c warmlog.Condition) bool { return c.Name == warmlog.KeptJournal }
	if slices.ContainsFunc(s.Conditions, isForJournal) && r.awaitsCopyOfJournal(p) {
		return nil
	}
	return fmt.Errorf("the log has %d segments, kept by %q", s.Segments, s.KeptBy)
}

// hasPublished returns an error unless the bucket has one head, with the queues of the master.
func (a *archiving) hasPublished(p *process) error {
	a.endForks(p)
	s := a.snapshot()
	defer s.Close()
	if len(s.heads) > 1 {
		return fmt.Errorf("the bucket has %s and %s", s.heads[0].Key, s.heads[1].Key)
	}
	for _, t := range a.r.topics {
		for queue := range t.queues {
			b, err := t.boundsAt(p.Store(), queue)
			if err != nil {
				return err
			}
			q := s.heads[0].Root.Queues[archived.Name{Topic: t.name, ID: queue}]
			last := place{queue, q.First - 1}
			isShort := q.First > b.first && a.lack(t, last) == unwarranted && !t.mayHaveLostRemoval(last)
			if q.Next != b.end || q.First < b.first || isShort {
				return fmt.Errorf("%s/%d is %+v, in the bucket %+v", t.name, queue, b, q)
			}
		}
	}
	return nil
}

// hasSwept returns an error while the bucket has a removed message, or an object that the head does not need.
func (a *archiving) hasSwept(p *process) error {
	a.endForks(p)
	s := a.snapshot()
	defer s.Close()
	root, counts := s.heads[0].Root, map[string]int64{}
	for key := range s.objects {
		counts[path.Dir(key)]++
	}
	const fewRoots = 8 // ages change the catalogue of an idle log, too
	hasOldStates := max(counts["heads"], counts["config"]) > 1 ||
		max(counts["catalog/roots"], counts["clock"]) > fewRoots
	if counts["data"] != root.Objects || hasOldStates {
		return fmt.Errorf("the head has %d objects, and the bucket %v", root.Objects, counts)
	}
	unbounded := *root // hides no message
	unbounded.Queues = map[archived.Name]archived.Queue{}
	for _, t := range a.r.topics {
		for queue := range t.queues {
			unbounded.Queues[archived.Name{Topic: t.name, ID: queue}] = archived.Queue{}
		}
	}
	for o, err := range s.Objects(a.r.ctx, root) {
		if err != nil {
			return err
		}
		for v, err := range s.Records(a.r.ctx, &unbounded, o) {
			if err != nil {
				return err
			}
			q, exists := root.Queues[archived.Name{Topic: string(v.Topic()), ID: v.QueueID()}]
			if !exists || v.QueueOffset() < q.First || v.PhysicalOffset() < q.Floor {
				return fmt.Errorf("%s still has %s of %s", root.KeyOf(o), idOf(v), v.Topic())
			}
		}
	}
	return nil
}

// checkRestore makes a store from a copy of the bucket. It must have each message at its offset.
func (a *archiving) checkRestore() {
	r, s, dir := a.r, a.snapshot(), filepath.Join(os.TempDir(), "restored")
	defer s.Close()
	defer func() { check(os.RemoveAll(dir)) }()
	o := r.machines[0].storeOptions()
	// Another age would bring expired messages back, and retention would let further ones expire.
	o.Archive.Bucket, o.Archive.MaxAge, o.PauseRetention = s.objects, a.MaxAge, true
	_, err := offline.RestoreArchive(r.ctx, s.objects, dir, offline.RestoreOptions{QueueFileSize: o.QueueFileSize})
	if err != nil {
		r.abort("restores", "%v", err)
	}
	if r.catalogue != nil { // last, because it opens the store itself
		defer r.catalogue.checkCopy("the restored store", dir, o, r.round.rested)
	}
	restored, err := warmlog.Open(dir, o)
	if err != nil {
		r.abort("restores", "%v", err)
	}
	defer restored.Close()
	end := r.leader().originOf(s.heads[0].Root.End)
	r.tables.checkCopy("the restored store", restored, end, end)
	for _, t := range r.topics {
		for queue := range t.queues {
			q := s.heads[0].Root.Queues[archived.Name{Topic: t.name, ID: queue}]
			b, all, err := t.read(restored, queue)
			isWhole := int64(len(all)) == b.end-b.first || a.mayHaveDropped(r.began)
			if err != nil || b != (bounds{q.First, q.Next}) || !isWhole {
				t.fail("restores", "queue %d has %d messages in %+v, the bucket %+v: %v", queue, len(all), b, q, err)
			}
			for _, m := range all {
				if id, ok := t.safe(m.place); ok && id != m.id {
					t.fail("restores", "%v had %s, and now has %s", m.place, id, m.id)
				}
			}
		}
	}
}
