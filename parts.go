package warmlog

import (
	"context"

	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/supply"
)

// inner is a store with the methods that only this module calls, through [parts.Of]. Package parts describes them.
// Each stands in the file of its subject.
type inner struct{ *Store }

func (s *Store) inner() inner { return inner{s} }

// access implements parts.Store.
type access = parts.Access

// offerParts makes the parts of an opened store available to [parts.Of].
func (s *Store) offerParts() {
	fetcher := history.NewFetcher(s.view)
	s.fetched.SetSource(fetcher)
	s.access = parts.NewAccess(parts.Parts{
		Appends: s.inner(), Reads: s.inner(), Follower: s.inner(),
		Paths: s.paths, Queues: s.view, States: s.states, Log: s.log, Appender: s.appender, Reader: s.reader,
		Disk: s.cache.Disk(), Files: s.cache, Health: s.health, Repair: s.openRepairer(),
		Retention: s.retention, Work: s.work, Reserve: s.reserve, Threshold: s.threshold,
		Fetched: s.fetched, History: &s.history, Fetcher: fetcher, Archive: s.archiver, BacklogCache: s.backlog,
		Supplier: &supply.Supplier{
			Store: supplyHost{s}, Queues: s.view, Records: &s.single, Reader: s.reader, Limits: s.options.Limits,
		},
		Flushed: s.options.Durability == Flushed, IsNode: s.groups != nil,
		FormerEnd: s.recovered.FormerEnd, SyncHadFailed: s.recovered.State.SyncFailed,
		KnowsDispatched: !s.readOnly || s.recovered.Plan.TrustState,
	})
}

// Term implements [parts.Appends].
func (s inner) Term() int64 { return s.term() }

// AdmitContext implements [parts.Appends].
func (s inner) AdmitContext(ctx context.Context) (context.Context, error) { return s.admitContext(ctx) }

// InCallback implements [parts.Appends].
func (s inner) InCallback() bool { return s.acks.InCallback() }
