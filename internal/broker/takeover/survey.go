package takeover

import (
	"cmp"
	"context"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/journal"
)

// defaultMaxTimers is the default of schedule.Options.MaxWaiting.
const defaultMaxTimers = 1_000_000

// Status says what a broker does with the work that RocketMQ has left.
type Status string

const (
	// Pending: the next master imports the work. Obstacles refuse the store.
	Pending Status = "pending"
	// Accepted is like Pending, but a broker has opened the store, and obstacles no longer refuse it.
	Accepted Status = "accepted"
	// Imported: nothing is left to do.
	Imported Status = "imported"
	// Ignored: a broker has served the store without an import. Nothing is imported or refused.
	Ignored Status = "ignored"
)

// Work counts messages that RocketMQ would have delivered, and that were not imported.
type Work struct {
	Timers  int64 `json:"timers"`
	Pops    int64 `json:"pops"`    // popped, and not acknowledged
	Retries int64 `json:"retries"` // in the retry topics of pops, and not popped from there
}

// Survey describes what RocketMQ has left in a store.
type Survey struct {
	Status Status `json:"status"`
	Work
	// Modes is the number of pairs of group and topic whose consumers are told to pop.
	Modes int `json:"modes"`
	// AccessFiles are the paths of RocketMQ's users and permissions.
	AccessFiles []string `json:"accessFiles"`
	// IsProtected is set if these rule out serving the store to all clients.
	IsProtected bool       `json:"protected"`
	Obstacles   []Obstacle `json:"obstacles"`
}

// IsEmpty reports whether there is nothing to tell an operator.
func (s *Survey) IsEmpty() bool {
	return s.Status == Ignored && s.Work == Work{} && s.Modes+len(s.AccessFiles)+len(s.Obstacles) == 0
}

// InspectFiles returns the part of a survey that needs no open store.
func InspectFiles(paths layout.Store) *Survey {
	mark := layout.ReadTakeover(paths)
	s := &Survey{
		Status:      statusOf(mark.Stage),
		AccessFiles: append([]string{}, AccessFiles(paths)...),
		Obstacles:   append([]Obstacle{}, Unsupported(paths)...),
	}
	s.IsProtected = len(s.AccessFiles) > 0 && s.Status != Ignored && !mark.LogOnly
	if s.Status == Pending || s.Status == Ignored {
		s.Obstacles = append(s.Obstacles, fileObstacles(paths)...)
		modes, _ := ReadModes(paths) // an error is an obstacle
		for _, m := range modes {
			if m.Pops {
				s.Modes++
			}
		}
	}
	return s
}

func statusOf(stage layout.Stage) Status {
	switch stage {
	case layout.NoTakeover:
		return Ignored
	case layout.Found:
		return Pending
	case layout.Accepted:
		return Accepted
	}
	return Imported
}

// Inspect surveys a store, which may be read-only. maxTimers is schedule.Options.MaxWaiting.
func Inspect(ctx context.Context, store *warmlog.Store, maxTimers int) (*Survey, error) {
	return InspectFor(ctx, store, "", maxTimers)
}

// InspectFor is [Inspect] for a broker with a name, which tells its own pops from those of other brokers.
func InspectFor(ctx context.Context, store *warmlog.Store, broker string, maxTimers int) (*Survey, error) {
	paths := layout.Store(store.Dir())
	s := InspectFiles(paths)
	if err := s.addLog(ctx, store, broker, cmp.Or(maxTimers, defaultMaxTimers)); err != nil {
		return nil, fmt.Errorf("look for RocketMQ's timers and pops: %w", err)
	}
	return s, nil
}

// addLog adds the work in the log, and corrects the status by the progress of imports there.
func (s *Survey) addLog(ctx context.Context, store *warmlog.Store, broker string, maxTimers int) error {
	paths := layout.Store(store.Dir())
	mark := layout.ReadTakeover(paths)
	end, err := sourceEnd(ctx, store)
	if err != nil || end == 0 && s.Status != Pending {
		return err
	}
	table, err := journal.ReadTable(ctx, store, progressKey)
	if err != nil {
		return err
	}
	p := progressIn(table)
	switch {
	case s.Status == Pending, s.Status == Ignored && table.Len() == 0:
	case !isUnfinished(mark, table, end):
		s.Status = Imported
		return nil
	default:
		s.Status = Accepted
	}
	tables := loadTables(paths)
	tables.Broker = broker
	found, err := runScan(ctx, store, tables, mark, maxTimers)
	if err != nil {
		return err
	}
	positions, err := found.positions(ctx, nil)
	if err != nil {
		return err
	}
	s.Timers = int64(len(found.timers.list(p))) + found.timers.dropped
	for _, at := range positions {
		s.add(at, p)
	}
	s.Obstacles = append(s.Obstacles, found.obstacles(s.Timers, maxTimers)...)
	return nil
}

// add counts the messages of a position that no import has taken.
func (w *Work) add(at *position, p importProgress) {
	for _, l := range at.leases {
		if !p.hasLease(l) {
			w.Pops++
		}
	}
	if at.isRetry {
		w.Retries += at.end - at.next
	}
}

// obstacles returns the work in the log that an import would not take.
func (s *scan) obstacles(timers int64, maxTimers int) []Obstacle {
	log := layout.Store(s.store.Dir()).CommitLog()
	if timers <= int64(maxTimers) && s.timers.dropped == 0 {
		timers = 0
	}
	const raise = "raise Options.Schedule.MaxWaiting (--max-timers), or let RocketMQ deliver them"
	return found(
		Obstacle{fmt.Sprintf("more than %d timer messages", maxTimers), log, timers, "messages", raise, false},
		Obstacle{fmt.Sprintf("open pops beyond the first %d", s.pops.limit), log, s.pops.dropped, "pops",
			"let consumers acknowledge them", true},
		Obstacle{"open pops of another broker name than " + s.tables.Broker, log, s.pops.foreignPops(), "pops",
			"give this broker the name that RocketMQ had, or let RocketMQ run until their invisible times end", true},
		Obstacle{"unreadable timer messages or pops", log, s.unreadable, "records",
			"find them with warmlog verify, and restore their segments from a replica", true},
	)
}
