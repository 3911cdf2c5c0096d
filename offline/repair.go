package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// RepairStep is one thing that [Repair] does.
type RepairStep struct {
	What string
	File string // the file concerned
	// Corruption is the reason; nil for a step that completes what a crash interrupted.
	Corruption *message.CorruptionError
}

// Repaired is the result of [Repair].
type Repaired struct {
	Steps []RepairStep
	// Left are the corrupt records. They stay where they are, and readers skip them.
	Left []*message.CorruptionError
	// Quarantine is the directory with the removed bytes. It is empty if nothing was removed.
	Quarantine string

	oldest warmlog.SegmentInfo // the first segment that has a file, or zero
}

// Descriptions of the steps.
const (
	acceptLoss      = "continue without the missing part of the log"
	giveUpSegment   = "replace the missing segment by one without records"
	removeTail      = "move the bytes after the end of the log to quarantine"
	permitWrites    = "give the owner of the directory write permission"
	moveObstacle    = "move what has the name of a future segment to quarantine"
	rebuildQueue    = "move the queue file to quarantine and rebuild it from the log"
	rebuildIndex    = "move the index to quarantine and rebuild it from the log"
	setAside        = "set the corrupt file with state aside, so that it counts as lost"
	keepRecord      = "keep the corrupt record, which readers skip"
	completeDerived = "complete the queues and the index from the log"
)

// Repair rebuilds corrupt queue files and a corrupt index from the log, and removes a torn tail and whatever keeps the
// log from its next segment. Removed bytes go to the quarantine directory of the store; a full disk gets no copies of
// queues, index and a torn tail. Queues that were deleted stay deleted. With dryRun it changes nothing and returns the
// steps that it would take.
//
// Repair keeps all that Open keeps, such as the numbering of empty queues and the high watermark of replication. It
// applies no retention.
//
// A store also rebuilds these files by itself: a queue in Open or when a reader meets a wrong entry, and the index in
// the Open after a search has found it corrupt. That reads the log about twice, with up to 128 MiB of memory. If more
// than 4 million queue entries are lost, it reads the log more often, and Repair is faster.
//
// o are the options with which the store will be opened afterwards. If a part of the log is missing, Repair returns an
// [warmlog.ErrLogMissing] unless they have AcceptLoss. It then gives up the missing messages, and keeps all others. If
// the store is in use, it returns an [warmlog.ErrInUse].
func Repair(ctx context.Context, dir string, o warmlog.Options, dryRun bool) (*Repaired, error) {
	r, err := planRepair(ctx, dir, o)
	if err != nil || dryRun {
		return r, err
	}
	paths := layout.Store(dir)
	if len(r.Steps) == 0 {
		return r, checkWritable(paths.CommitLog())
	}
	lock, err := layout.AcquireLock(paths)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(quarantine(paths, r), lock.Release()); err != nil {
		return nil, fmt.Errorf("repair %s: %w", dir, err)
	}
	store, err := openToRepair(ctx, dir, o)
	if err != nil {
		return nil, err
	}
	found := findings{paths: paths}
	defer found.save() // for the next writer; without the file its readers find the records
	for _, step := range r.Steps {
		if step.What == keepRecord {
			r.Left = append(r.Left, step.Corruption)
			found.add(step.Corruption)
		}
	}
	if _, err := os.Stat(paths.Quarantine()); err == nil {
		r.Quarantine = paths.Quarantine()
	}
	return r, store.Close()
}

// openToRepair opens a store so that it removes the torn tail, and builds all queues and missing index files from the
// whole log. It has the evidence of any other Open: the state, the queue table, and the corrupt queue files.
func openToRepair(ctx context.Context, dir string, o warmlog.Options) (*warmlog.Store, error) {
	o.ReadOnly, o.MaxDiskRate, o.PauseRetention = false, 0, true
	parts.SetupOf(&o).Repairing = true
	paths := layout.Store(dir)
	o.QueueFileSize = cmp.Or(o.QueueFileSize, layout.RecordedQueueFileSize(paths)) // also if all files are lost
	watermark, err := layout.ReadVisible(paths)
	if err != nil {
		return nil, err
	}
	if watermark != math.MaxInt64 { // a master would show the records that replication has not confirmed
		o.Role = getmessage.Slave
	}
	return warmlog.OpenContext(ctx, dir, o)
}

// planRepair verifies a store and returns the steps to take.
func planRepair(ctx context.Context, dir string, o warmlog.Options) (*Repaired, error) {
	store, err := openToRead(ctx, dir, o)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	r, paths, recovery := &Repaired{}, layout.Store(dir), store.Recovery()
	add := func(what, file string, c *message.CorruptionError) {
		r.Steps = append(r.Steps, RepairStep{what, file, c})
	}
	if all := store.Segments(); len(all) > 0 {
		r.oldest = all[0]
	}
	if r.Steps, err = planLoss(ctx, store, o.AcceptLoss); err != nil {
		return nil, err
	}
	if !recovery.Clean || !errors.Is(recovery.End, message.ErrMagic) {
		add(removeTail, recovery.End.File, nil)
	}
	if isWriteProtected(paths.CommitLog()) {
		add(permitWrites, paths.CommitLog(), nil)
	}
	obstacles, err := findObstacles(store)
	if err != nil {
		return nil, err
	}
	for _, o := range obstacles {
		add(moveObstacle, o.File, o.CorruptionError)
	}
	blocked := findQueueObstacles(store)
	for _, c := range blocked {
		add(rebuildQueue, c.File, c)
	}
	unknown, err := newUnknownQueues(store)
	if err != nil {
		return nil, err
	}
	rebuilt := map[string]bool{}
	v, err := verify(ctx, store, o.Events.Progress, func(c *message.CorruptionError) {
		switch dir := filepath.Dir(c.File); {
		case errors.Is(c, errObstacle), errors.Is(c, errNoDirectory), errors.Is(c, warmlog.ErrLogMissing):
		case dir == paths.Config(), dir == filepath.Dir(paths.State()): // Open does that
			add(setAside, c.File, c)
		case unknown.explain(c):
		case dir == paths.CommitLog():
			add(keepRecord, c.File, c)
		case rebuilt[c.File]:
		case dir == paths.Index():
			add(rebuildIndex, c.File, c)
		default:
			add(rebuildQueue, c.File, c)
		}
		rebuilt[c.File] = true
	})
	if len(blocked) > 0 && errors.Is(err, syscall.ELOOP) { // the other files can be verified after this repair
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	for _, note := range v.Behind {
		add(completeDerived, note, nil)
	}
	if unknown.needSearch {
		add(completeDerived, paths.ConsumeQueue(), nil)
	}
	return r, nil
}

// planLoss returns the steps that give up the missing parts of the log, if there are any.
func planLoss(ctx context.Context, s *warmlog.Store, accepted bool) ([]RepairStep, error) {
	if err := checkComplete(ctx, s); !accepted || !errors.Is(err, warmlog.ErrLogMissing) {
		return nil, err
	}
	p := parts.Of(s)
	steps := []RepairStep{{What: acceptLoss, File: p.Paths.CommitLog()}}
	isInMiddle := false // the log simply begins after the missing segments before its first file
	for _, seg := range p.Log.Segments() {
		if isInMiddle && seg.IsMissing() {
			steps = append(steps, RepairStep{What: giveUpSegment, File: seg.Path()})
		}
		isInMiddle = isInMiddle || !seg.IsMissing()
	}
	return steps, nil
}
