package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/purge"
	"github.com/warmlog/warmlog/progress"
)

// trimStore carries out a request in a store that has no other writer. It can return a result and an error.
func (a *app) trimStore(
	ctx context.Context, dir string, wait time.Duration, request purge.Request,
) (_ *purge.Result, err error) {
	if err := layout.CheckStore(layout.Store(dir)); err != nil {
		return nil, err
	}
	o := warmlog.Options{StoreHost: storeHost, LockWait: wait, PauseRetention: true} // until the segments are listed
	store, err := a.openUnreplicated(ctx, dir, o, "a trim", trimRemedy(dir, &request))
	if errors.Is(err, warmlog.ErrInUse) {
		return nil, fmt.Errorf("%w; if that is a broker, %s", err, adviseBroker(dir, &request))
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	finish, unsaved := a.maintainStates(ctx, store)
	defer func() { err = errors.Join(err, finish.run()) }()
	p, err := purge.Select(ctx, store, request)
	if err != nil {
		return nil, err
	}
	result := p.Run(ctx)
	if result.Failure != "" && request.Before != nil && hasOlderArchive(store) {
		a.note("only a broker finds a time in the archive: " + adviseBroker(dir, &request))
	}
	if unsaved != nil { // the messages are trimmed all the same
		a.note("no segment is deleted, because it may have commits or changes of topics: " + unsaved.Error())
		return result, nil
	}
	store.ResumeRetention()
	p.DeleteSegments(ctx, result)
	return result, nil
}

// finishers has the last steps of the states that a command maintains. Each may be nil.
type finishers []func() error

func (all finishers) run() (err error) {
	for _, finish := range all {
		if finish != nil {
			err = errors.Join(err, finish())
		}
	}
	return err
}

// maintainStates saves the offsets and topics of a killed node before their records are deleted, as the node would.
// After an error no segment may be deleted. In any case, the caller runs the result before it closes the store.
func (a *app) maintainStates(ctx context.Context, store *warmlog.Store) (finishers, error) {
	state, err := readReplication(store.Dir())
	if err != nil {
		return nil, err
	}
	warn := slog.New(noteHandler{a})
	ofOffsets, offsetsErr := offsets.Maintain(ctx, store, state.Epochs, warn)
	ofTopics, topicsErr := catalog.Maintain(ctx, store, warn)
	return finishers{ofOffsets, ofTopics}, errors.Join(offsetsErr, topicsErr)
}

// previewTrim is trimStore for a dry run. It only reads, and so works beside a broker.
func (a *app) previewTrim(ctx context.Context, dir string, request purge.Request) (result *purge.Result, err error) {
	err = a.read(ctx, dir, warmlog.Options{}, func(store *warmlog.Store) error {
		if hasOlderArchive(store) {
			return errors.New("a trim also removes archived messages, which only a broker can count: " +
				"give --broker or --node in place of the directory")
		}
		p, err := purge.Select(ctx, store, request)
		if err != nil {
			return err
		}
		result = p.Run(ctx)
		positions, err := a.savedPositions(ctx, store)
		if err != nil {
			a.note("not all groups are known: " + err.Error())
		}
		result.AddUnread(offsets.ReadersOf(positions)[request.Topic])
		if err := refuseReplicated(dir, "a trim", trimRemedy(dir, &request)); err != nil {
			a.note("without --dry-run the command would fail: " + err.Error())
		}
		return nil
	})
	return result, err
}

// savedPositions returns the positions of the groups in the journal, and then the saved offsets, which replace them.
// After an error the result lacks some.
func (a *app) savedPositions(ctx context.Context, store *warmlog.Store) (all []progress.Lag, _ error) {
	committed, workers, err := a.readProgress(ctx, store)
	for _, p := range workers {
		p.Lag.Offset = p.Oldest
		all = append(all, p.Lag)
	}
	return append(all, committed...), err
}

// trimRemedy returns what to do instead of a trim of a replicated store.
func trimRemedy(dir string, request *purge.Request) string {
	return adviseBroker(dir, request) + ", or with --node for a program that embeds warmlog"
}

// adviseBroker returns the advice to send a request to the broker of a store. It does not guess the address from the
// records: in a copy of a store, that would name the broker of the original.
func adviseBroker(dir string, request *purge.Request) string {
	command := "warmlog trim --broker HOST:PORT "
	if _, err := os.Stat(acl.File(dir)); err == nil {
		command += "--admin-file FILE "
	}
	return `run "` + command + selectionFlags(request) + `" with the --listen address of the master`
}
