package warmlog

import (
	"context"

	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// privateStore has the methods of a [Store] that only this module calls.
type privateStore struct{ s *Store }

//lint:ignore U1000 package private uses it
type storeAccess = private.Access[*Store, privateStore]

func (privateStore) Wrap(s *Store) privateStore { return privateStore{s} }

// Submit is [Replica.Submit] with a class of writes. wait takes the class of its own caller, which may only depend on
// the write.
func (p privateStore) Submit(
	ctx context.Context, class work.Class, term int64, ms ...*message.Message,
) (at []Appended, wait func(context.Context, work.Class) error, err error) {
	return p.s.Replica().submitAs(ctx, class, term, Ordinary, ms...)
}

// SubmitDeletion is [Store.DeleteTopic] in the two steps of [Replica.Submit]. It returns the physical offset after its
// records. The caller must call wait, and may call it again after an error.
func (p privateStore) SubmitDeletion(
	ctx context.Context, d work.Deletion,
) (end int64, wait func(context.Context) error, err error) {
	x, err := p.s.submitDeletion(ctx, scope{topic: d.Topic, isTopic: true}, d.Term, d.With)
	if err != nil {
		return 0, nil, err
	}
	return x.written.end, x.wait, nil
}

// SetReplicas is [Replica.SetReplicas] with a function that reports whether held would wait for the next record.
func (p privateStore) SetReplicas(
	admit func() error, held func(ctx context.Context, end int64) (int, error), areNeeded func() bool,
) {
	p.s.replicas.Store(&replicas{admit: admit, held: held, areNeeded: areNeeded})
}

// AdmitContext is called before a write that the caller then waits for: see context.go.
func (p privateStore) AdmitContext(ctx context.Context) (context.Context, error) {
	return p.s.admitContext(ctx)
}
