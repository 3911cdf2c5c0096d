package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/broker/takeover"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

const (
	// maxImportWait is the time for which a request waits for the import. Clients give up after 3 s.
	maxImportWait = 2500 * time.Millisecond
	// maxSurveyWait is the time for which Open waits for a survey that only leads to a warning.
	maxSurveyWait = 2 * time.Second
	// exposureInterval is the pause between two checks whether a slave may begin to delete segments.
	exposureInterval = time.Second
)

func (b *Broker) paths() layout.Store { return layout.Store(b.o.Dir) }

// refuseFiles returns an error if RocketMQ's files have state that this broker must not ignore.
func (b *Broker) refuseFiles() error { return b.refusalOf(takeover.InspectFiles(b.paths())) }

// refuseTakeover is like refuseFiles, and also reads the log if RocketMQ has written it last. It changes no file.
func (b *Broker) refuseTakeover(ctx context.Context) error {
	survey := takeover.InspectFiles(b.paths())
	if survey.Status != takeover.Pending {
		return b.refusalOf(survey)
	}
	store, err := warmlog.OpenContext(ctx, b.o.Dir, warmlog.Options{
		ReadOnly: true, DropBehind: true, AcceptLoss: b.o.Store.AcceptLoss,
	})
	if err != nil { // the writer reports it, unless it can recover
		return errors.Join(ctx.Err(), b.refusalOf(survey))
	}
	defer store.Close()
	if err := parts.Of(store).IgnoreWatermark(ctx); err != nil {
		return err
	}
	if survey, err = takeover.InspectFor(ctx, store, b.o.Name, b.o.Schedule.MaxWaiting); err != nil {
		return err
	}
	if err := b.refusalOf(survey); err != nil {
		return err
	}
	b.o.Logger.Info("taking over a store of RocketMQ",
		"timers", survey.Timers, "pops", survey.Pops, "retries", survey.Retries, "modes", survey.Modes)
	if oldest, _ := store.Bounds(); oldest > layout.ReadTakeover(b.paths()).Begin {
		b.o.Logger.Warn("another program has deleted segments since RocketMQ stopped: their timers and pops are lost",
			"below", oldest)
	}
	for _, o := range survey.Obstacles {
		b.o.Logger.Warn("abandoning state of RocketMQ", "what", o.What, "path", o.Path, o.Unit, o.Count)
	}
	return nil
}

// refusalOf returns an error for the findings of a survey that the options do not accept.
func (b *Broker) refusalOf(s *takeover.Survey) error {
	var faults []error
	canAbandon := true
	for _, o := range s.Obstacles {
		if !o.CanAbandon || s.Status == takeover.Pending && !b.o.AbandonState {
			faults = append(faults, fmt.Errorf("%w: %s", warmlog.ErrUnsupported, o))
			canAbandon = canAbandon && o.CanAbandon
		}
	}
	if len(faults) > 0 && canAbandon {
		faults = append(faults,
			errors.New("to serve the store without that state, set Options.AbandonState (--abandon-state)"))
	}
	if s.IsProtected && b.o.Users == nil && !b.o.AllowUnsigned {
		faults = append(faults, fmt.Errorf("the store has RocketMQ's access control in %s: set Options.Users "+
			"(--admin-file) and create the users again, or admit all clients with Options.AllowUnsigned "+
			"(--allow-unsigned)", strings.Join(s.AccessFiles, " and ")))
	}
	return errors.Join(faults...)
}

// openTakeover records that this broker has accepted the store, and prepares the import for the time when it is the
// master. Retention is still paused.
func (b *Broker) openTakeover(ctx context.Context) error {
	mark := layout.ReadTakeover(b.paths())
	if mark.Stage == layout.Found {
		if err := b.continueModes(); err != nil {
			return err
		}
	}
	if mark.Stage == layout.Found || b.followsRocketMQ() {
		mark.LogOnly = mark.LogOnly || mark.Stage == layout.NoTakeover
		mark.Stage, mark.End = layout.Accepted, parts.Of(b.store).Ends().Written
		if b.followsRocketMQ() { // the master sends its progress
			mark.ProgressSaved = 0
		}
		if err := layout.WriteTakeover(b.paths(), mark); err != nil {
			return err
		}
	}
	b.importer = takeover.NewImporter(takeover.Options{
		Scheduler: b.scheduler, MaxTimers: b.o.Schedule.MaxWaiting, Logger: b.o.Logger,
		Tables: func() takeover.Tables {
			now := b.tables.Snapshot()
			return takeover.Tables{
				Broker: b.o.Name, Topics: now.Topics.Table, Groups: now.Groups.Table, Progress: b.offsets.Progress(),
			}
		},
	})
	b.warnOfRocketMQUsers(takeover.AccessFiles(b.paths()))
	if mark.Stage == layout.NoTakeover {
		b.warnOfIgnoredWork(ctx)
	}
	return nil
}

func (b *Broker) followsRocketMQ() bool {
	return b.o.Protocol == replication.RocketMQ && b.o.ID != routing.MasterID
}

// continueModes copies the modes of RocketMQ's file to the groups, and saves these.
func (b *Broker) continueModes() error {
	modes, _ := takeover.ReadModes(b.paths()) // an error was an obstacle
	for _, m := range modes {
		if !protocol.ValidGroup(m.Group) {
			continue
		}
		err := b.tables.AmendGroup(m.Group, func(g *tables.Group, exists bool) bool {
			return (exists || m.Pops) && setGroupMode(g, m.Topic, m.Pops, m.Share)
		})
		if err != nil {
			return fmt.Errorf("continue the mode of group %s: %w", m.Group, err)
		}
	}
	if len(modes) == 0 {
		return nil
	}
	return b.tables.SaveConfigs()
}

func (b *Broker) warnOfRocketMQUsers(files []string) {
	switch {
	case len(files) == 0:
	case b.o.Users == nil:
		b.o.Logger.Warn("RocketMQ's access control is not in effect: all clients are admitted", "files", files)
	default:
		b.o.Logger.Warn("RocketMQ's users and permissions are not read: create them again", "files", files)
	}
}

// warnOfIgnoredWork logs what RocketMQ has left in a store that was served since without an import.
func (b *Broker) warnOfIgnoredWork(ctx context.Context) {
	done := make(chan struct{})
	b.done.Go(func() {
		defer close(done)
		s, err := takeover.InspectFor(b.ctx, b.store, b.o.Name, b.o.Schedule.MaxWaiting)
		switch {
		case err != nil && b.ctx.Err() == nil:
			b.o.Logger.Warn("the store may have work of RocketMQ that is not delivered", "error", err)
		case err != nil || s.Status != takeover.Ignored:
		default:
			if s.Work != (takeover.Work{}) {
				b.o.Logger.Warn("RocketMQ's waiting work is not imported: an earlier release has served the store",
					"timers", s.Timers, "pops", s.Pops, "retries", s.Retries)
			}
			for _, o := range s.Obstacles {
				b.o.Logger.Warn("state of RocketMQ is not continued", "what", o.What, "path", o.Path, o.Unit, o.Count)
			}
		}
	})
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(maxSurveyWait):
	}
}

// resumeRetention lets retention run, which now knows the delay levels, the transactions and the import. A slave with
// RocketMQ's work first waits for its master's import, because it may have to do that itself.
func (b *Broker) resumeRetention() {
	if b.followsRocketMQ() || !b.importer.IsExposed(b.ctx) {
		b.store.ResumeRetention()
		return
	}
	b.o.Logger.Info("no segment is deleted until a master has begun to import RocketMQ's timers and pops")
	b.done.Go(func() {
		for b.importer.IsExposed(b.ctx) {
			if !wake.Pause(b.ctx, exposureInterval) {
				return
			}
		}
		b.store.ResumeRetention()
	})
}

// leadTakeover runs the import of a master's term, when the progress of the groups is complete.
func (b *Broker) leadTakeover(term context.Context) {
	if b.node.Ready(term) == nil {
		b.importer.Lead(term)
	}
}

// awaitTakeover waits until a starting master has the progress of its slaves, and RocketMQ's timers and pops.
func (b *Broker) awaitTakeover() error {
	if err := b.offsets.Await(); err != nil {
		return err
	}
	return b.awaitImport()
}

// awaitImport waits until the master has RocketMQ's timers and pops.
func (b *Broker) awaitImport() error {
	err := b.importer.Await(b.ctx, maxImportWait)
	if errors.Is(err, takeover.ErrImporting) {
		return protocol.Refuse(remoting.SystemBusy, "%v", err)
	}
	return err
}
