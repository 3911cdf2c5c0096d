package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/recovery"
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
}

// Descriptions of the steps.
const (
	acceptLoss      = "continue without the missing part of the log"
	moveOlder       = "move the segment before a missing one to quarantine"
	removeTail      = "move the bytes after the end of the log to quarantine"
	permitWrites    = "give the owner of the directory write permission"
	moveObstacle    = "move what has the name of a future segment to quarantine"
	rebuildQueue    = "move the queue file to quarantine and rebuild it from the log"
	rebuildIndex    = "move the index to quarantine and rebuild it from the log"
	keepRecord      = "keep the corrupt record, which readers skip"
	completeDerived = "complete the queues and the index from the log"
)

// Repair rebuilds corrupt queue files and a corrupt index from the log, and removes a torn tail and whatever keeps the
// log from its next segment. Removed bytes go to the quarantine directory of the store. Queues that were deleted stay
// deleted. With dryRun it changes nothing and returns the steps that it would take.
//
// o are the options with which the store will be opened afterwards. If a part of the log is missing, Repair returns an
// [warmlog.ErrLogMissing] unless they have AcceptLoss. If the store is in use, it returns an [warmlog.ErrInUse].
func Repair(ctx context.Context, dir string, o warmlog.Options, dryRun bool) (*Repaired, error) {
	r, err := planRepair(ctx, dir, o)
	if err != nil || dryRun {
		return r, err
	}
	paths := layout.Store(dir)
	if len(r.Steps) == 0 {
		return r, checkWritable(paths.CommitLog())
	}
	if named, _ := consumequeue.List(paths.ConsumeQueue()); o.QueueFileSize == 0 { // all files may go to quarantine
		o.QueueFileSize = consumequeue.FindFileSize(paths.ConsumeQueue(), named)
	}
	lock, err := layout.AcquireLock(paths)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(quarantine(paths, r.Steps), lock.Release()); err != nil {
		return nil, fmt.Errorf("repair %s: %w", dir, err)
	}
	o.ReadOnly, o.MaxDiskRate, o.CheckBytes = false, 0, -1
	store, err := warmlog.OpenContext(ctx, dir, o) // removes the torn tail, and rebuilds missing files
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
	rebuilt := map[string]bool{}
	v, err := verify(ctx, store, o.Events.Progress, func(c *message.CorruptionError) {
		switch dir := filepath.Dir(c.File); {
		case errors.Is(c, errObstacle), errors.Is(c, errNoDirectory), errors.Is(c, warmlog.ErrLogMissing):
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
	return r, nil
}

// planLoss returns the steps that give up the missing parts of the log, if there are any.
func planLoss(ctx context.Context, s *warmlog.Store, accepted bool) ([]RepairStep, error) {
	if err := checkComplete(ctx, s); !accepted || !errors.Is(err, warmlog.ErrLogMissing) {
		return nil, err
	}
	paths := layout.Store(s.Dir())
	steps := []RepairStep{{What: acceptLoss, File: paths.CommitLog()}}
	begin, _ := s.Bounds()
	bases, err := recovery.SegmentsBelow(paths, begin)
	for _, base := range bases {
		file := filepath.Join(paths.CommitLog(), layout.FileName(base))
		steps = append(steps, RepairStep{What: moveOlder, File: file})
	}
	return steps, err
}

// quarantine moves obstacles, and queue files that have to be rebuilt, to quarantine. If the index has to be rebuilt,
// it moves all of its files. It removes the state file, so that the next Open reads the whole log.
func quarantine(paths layout.Store, steps []RepairStep) error {
	for _, step := range steps {
		files := []string{step.File}
		switch step.What {
		case permitWrites:
			if err := allowWrites(step.File); err != nil {
				return err
			}
			continue
		case acceptLoss:
			layout.ForgetExpired(paths) // Open records the present beginning of the log
			continue
		case rebuildIndex:
			files, _ = fsutil.List(paths.Index()) // Open returns the error
		case rebuildQueue, moveObstacle, moveOlder:
		default:
			continue
		}
		for _, file := range files {
			name := strings.TrimPrefix(file, string(paths)+string(filepath.Separator))
			to, err := fsutil.FreeName(paths.Quarantine(), strings.ReplaceAll(name, string(filepath.Separator), "_"))
			if err == nil {
				err = moveAny(file, to)
			}
			if err != nil && !errors.Is(err, fs.ErrNotExist) { // missing files are rebuilt as well
				return err
			}
		}
	}
	if err := layout.RecordAdoption(paths); err != nil {
		return err
	}
	if err := checkWritable(paths.CommitLog()); err != nil {
		return err
	}
	return layout.Remove(paths.State())
}
