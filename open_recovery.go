package warmlog

import (
	"context"
	"log/slog"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/message"
)

// Recovery is the state of the log's end that Open found.
type Recovery struct {
	// Clean is set if the last writer closed the store, and the log is not shorter than it was then.
	Clean bool
	// Missing is an [ErrLogMissing] that did not prevent Open; nil: the log is complete.
	Missing error
	// End is the place where the log ends, with the reason. It is usually message.ErrMagic: nothing was written
	// there yet.
	End *message.CorruptionError
	// Dispatched is the physical offset below which the last checkpoint had every record in the files of its queue, or
	// 0 if that is not known.
	Dispatched int64
}

// Recovery returns the state of the log's end that Open found.
func (s *Store) Recovery() Recovery {
	found := &s.recovered
	r := Recovery{Clean: !found.Plan.Unclean, Missing: found.Missing}
	r.End = s.log.Corruption(s.log.Max(), message.ErrMagic)
	if t := found.EndReason; t != nil && t.File == r.End.File && t.Offset == r.End.Offset {
		r.End = t
	}
	switch {
	case !s.readOnly:
		r.Dispatched = s.state.Last().Dispatched
	case found.Plan.TrustState:
		r.Dispatched = found.State.Dispatched
	}
	return r
}

// findLosses returns the parts of the log that are missing although retention has not deleted them.
func (s *Store) findLosses(ctx context.Context) ([]*message.CorruptionError, error) {
	return recovery.FindLosses(ctx, s.recoveryParts(), s.recovered)
}

// Notes returns irregularities of the store's files that Open found, one line each.
func (s *Store) Notes() []string { return append(s.log.Notes(), s.notes.lines...) }

// notes are the irregularities that Open found. They need no lock, because only Open adds to them.
type notes struct {
	logger *slog.Logger
	lines  []string
}

func (n *notes) add(line string) {
	n.logger.Warn(line)
	n.lines = append(n.lines, line)
}

// recoveryParts returns the parts of the store for package recovery.
func (s *Store) recoveryParts() recovery.Parts {
	report := s.options.Events.Progress
	return recovery.Parts{
		Files: s.files, Dispatcher: s.dispatch, State: s.state, Checkpoints: s.checkpoints, Logger: s.options.Logger,
		Corrupt:  &s.corrupt,
		Progress: func(phase string, done, total int64) { report(Progress{phase, done, max(done, total)}) },
	}
}

// recoverLog finds the end of the log, and dispatches the records since the last checkpoint.
func (s *Store) recoverLog(ctx context.Context, markers recovery.Markers) error {
	o, p := &s.options, s.recoveryParts()
	if err := s.corrupt.Load(s.paths); err != nil {
		s.notes.add(err.Error())
	}
	findings, err := recovery.Inspect(p, recovery.Settings{
		ReadOnly: o.ReadOnly, Slave: o.Role == getmessage.Slave, AcceptLoss: o.AcceptLoss, DropBehind: o.DropBehind,
		CheckBytes: o.CheckBytes, SegmentSize: o.SegmentSize, Repairing: parts.SetupOf(o).Repairing,
	}, markers)
	if err != nil {
		return err
	}
	s.recovered, err = recovery.Run(ctx, p, findings, recovery.MakePlan(findings))
	if err == nil && !o.ReadOnly {
		layout.BeginExpired(s.paths, s.log.Min())
	}
	if len(s.recovered.Corrupt)+len(s.corrupt.All()) > 0 {
		s.reader.Distrust()
	}
	return err
}
