package journal

import (
	"context"

	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// DoAs is [Journal.Do] with a class of writes, whose type is internal.
//
// Deprecated: Use [Journal.Do].
func (j *Journal) DoAs(ctx context.Context, class work.Class, f func(*State) error) error {
	return j.doAs(ctx, class, f)
}

// CommitAs is [Journal.Commit] with a class of writes, whose type is internal.
//
// Deprecated: Use [Journal.Commit].
func (j *Journal) CommitAs(ctx context.Context, class work.Class, f func(*State) error) error {
	return j.commitAs(ctx, class, f)
}

// WriteAs is [State.Write] with a class of writes, whose type is internal.
//
// Deprecated: Use [State.Write].
func (s *State) WriteAs(ctx context.Context, class work.Class, m *message.Message, changes ...Change) error {
	return s.writeAs(ctx, class, m, changes...)
}

// WriteAllAs is [State.WriteAll] with a class of writes, whose type is internal.
//
// Deprecated: Use [State.WriteAll].
func (s *State) WriteAllAs(
	ctx context.Context, class work.Class, m *message.Message, more []*message.Message, changes ...Change,
) error {
	return s.writeAllAs(ctx, class, m, more, changes...)
}
