package journal

import (
	"context"

	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// privateJournal has the methods of a [Journal] that only this module calls.
type privateJournal struct{ j *Journal }

//lint:ignore U1000 package private uses it
type journalAccess = private.Access[*Journal, privateJournal]

func (privateJournal) Wrap(j *Journal) privateJournal { return privateJournal{j} }

func (p privateJournal) Do(ctx context.Context, class work.Class, f func(*State) error) error {
	return p.j.doAs(ctx, class, f)
}

func (p privateJournal) Commit(ctx context.Context, class work.Class, f func(*State) error) error {
	return p.j.commitAs(ctx, class, f)
}

// Peek is Do for a function that plans a call of Share, and sees the changes that other calls have staged.
func (p privateJournal) Peek(ctx context.Context, class work.Class, f func(*State) error) error {
	return p.j.peekAs(ctx, class, f)
}

// Share is Do for a function whose writes may share a record with those of concurrent calls. The first result, unless
// it is nil, waits as Commit does.
func (p privateJournal) Share(ctx context.Context, class work.Class, f func(*State) error) (waitFunc, error) {
	return p.j.shareAs(ctx, class, f)
}

// CommitShared is Share with the wait.
func (p privateJournal) CommitShared(ctx context.Context, class work.Class, f func(*State) error) error {
	wait, err := p.j.shareAs(ctx, class, f)
	return finish(ctx, class, wait, err)
}

// privateState has the methods of a [State] that only this module calls.
type privateState struct{ s *State }

//lint:ignore U1000 package private uses it
type stateAccess = private.Access[*State, privateState]

func (privateState) Wrap(s *State) privateState { return privateState{s} }

// Version returns a number that rises with each change of a group's tables.
func (p privateState) Version() int64 { return p.s.version }

func (p privateState) Write(ctx context.Context, class work.Class, m *message.Message, changes ...Change) error {
	return p.s.writeAs(ctx, class, m, changes...)
}

func (p privateState) WriteAll(
	ctx context.Context, class work.Class, m *message.Message, more []*message.Message, changes ...Change,
) error {
	return p.s.writeAllAs(ctx, class, m, more, changes...)
}
