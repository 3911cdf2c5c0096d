package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// read calls use with a store that it has opened for reading. Afterwards it reports the missing parts of the log, and
// fails if there are any: the result may lack their messages.
func (a *app) read(ctx context.Context, dir string, o warmlog.Options, use func(*warmlog.Store) error) error {
	store, err := a.openToRead(ctx, dir, o)
	if err != nil {
		return err
	}
	defer store.Close()
	result := use(store)
	if result != nil && !errors.Is(result, errReported) {
		return result
	}
	// inspect shows the archive itself, and the log has all values of tables.
	if hasOlderArchive(store) && !slices.Contains([]string{"inspect", "tables"}, a.running.Name()) {
		a.note("this covers only the local log; older messages are in the archive, " +
			"which cat, inspect and verify read by its location")
	}
	found, err := a.reportLosses(ctx, store)
	if found {
		result = errReported
	}
	return cmp.Or(err, result)
}

// hasOlderArchive reports whether the archive of a store may have messages that its log lacks.
func hasOlderArchive(store *warmlog.Store) bool {
	s := store.Stats()
	return s.Archive != nil && s.Archive.Objects > 0 && s.Min > 0
}

// reportLosses reports the parts of the log that are missing although retention has not deleted them.
func (a *app) reportLosses(ctx context.Context, store *warmlog.Store) (found bool, err error) {
	losses, err := parts.Of(store).Losses(ctx)
	for _, loss := range losses {
		a.corruption(loss)
	}
	return len(losses) > 0, err
}

// openToRead opens a store without changing it, or what the page cache has of it. It refuses a directory that is no
// store.
func (a *app) openToRead(ctx context.Context, dir string, o warmlog.Options) (*warmlog.Store, error) {
	if err := layout.CheckStore(layout.Store(dir)); err != nil {
		return nil, err
	}
	b := a.newBar()
	defer b.finish()
	o.ReadOnly, o.DropBehind, o.Events.Progress = true, true, b.update
	return warmlog.OpenContext(ctx, dir, o)
}

// rateHelp describes the flag of registerRate.
const rateHelp = `The page cache stays as it is. Beside a running broker, --rate leaves it a part of the disk.`

// registerRate adds the flag that limits the use of the disk.
func registerRate(cmd *cobra.Command, o *warmlog.Options, what string) {
	cmd.Flags().Var(typed.Rate(&o.MaxDiskRate), "rate", "maximum `size` "+what+" in a second (default no limit)")
}

// storeFlags are the flags of the commands that write to a store.
type storeFlags struct {
	settings      config.Settings // only Written is used
	segmentSize   int64
	queueFileSize int64
	wait          time.Duration
	grace         time.Duration
	acceptLoss    bool
	maxBody       int // 0 for a command that reads no messages
}

// durability returns the flags --written and --flushed, which are those of serve.
func (f *storeFlags) durability() config.Table { return config.Table{f.settings.Durability()} }

func (f *storeFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	f.durability().Register(flags)
	flags.Var(typed.Size(&f.segmentSize, 0), "segment-size",
		"`size` of a log segment of a new store (default 1GiB, less on a small disk)")
	flags.Var(typed.Size(&f.queueFileSize, 0), "queue-file-size",
		"`size` of a queue file of a new store (default 6000000)")
	flags.Var(typed.Duration(&f.wait, 0), "wait", "how long to wait for another writer of the store")
	flags.Var(typed.Duration(&f.grace, defaultGrace), "grace", "maximum duration of the shutdown after a signal")
	flags.BoolVar(&f.acceptLoss, "accept-loss", false,
		"open a store with missing log segments; their messages are lost")
}

func (f *storeFlags) check(changed func(name string) bool) error {
	switch {
	case f.wait < 0 || f.grace < 0:
		return errors.New("--wait and --grace must not be negative")
	case changed("max-message-size") && (f.maxBody <= 0 || f.maxBody > math.MaxInt32):
		return fmt.Errorf("--max-message-size must be 1 to %d", math.MaxInt32)
	case changed("segment-size") && (f.segmentSize <= 0 || f.segmentSize > math.MaxInt32):
		return fmt.Errorf("--segment-size must be 1 to %d", math.MaxInt32)
	case changed("queue-file-size") && (f.queueFileSize <= 0 || f.queueFileSize%consumequeue.EntrySize != 0):
		return fmt.Errorf("--queue-file-size must be a multiple of %d", consumequeue.EntrySize)
	}
	return f.durability().CheckOpposites(changed)
}

func (f *storeFlags) options(s *shutdown) warmlog.Options {
	o := warmlog.Options{SegmentSize: f.segmentSize, QueueFileSize: f.queueFileSize, StoreHost: storeHost, LockWait: f.wait, Events: warmlog.Events{Closing: s.waiting}}
	o.AcceptLoss, o.MaxBody = f.acceptLoss, f.maxBody
	if f.settings.Written {
		o.Durability = warmlog.Written
	}
	return o
}

// openToWrite opens or creates a store and prints its notes and corruptions.
func (a *app) openToWrite(ctx context.Context, dir string, o warmlog.Options) (*warmlog.Store, error) {
	b := a.newBar()
	defer b.finish()
	noted := false
	o.Events.Progress = func(p warmlog.Progress) {
		if !noted && strings.HasPrefix(p.Phase, "waiting") { // for another writer
			noted = true
			a.note(p.Phase)
		}
		b.update(p)
	}
	store, err := warmlog.OpenContext(ctx, dir, o)
	if err != nil {
		return nil, err
	}
	b.finish()
	for _, note := range store.Notes() {
		a.note(note)
	}
	for _, c := range store.Corruptions() {
		a.corruption(c)
	}
	return store, nil
}
