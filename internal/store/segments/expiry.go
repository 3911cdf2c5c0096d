package segments

import (
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/reserve"
)

// Expire is [commitlog.Log.RemoveFirst] for retention. It first records how far the log will be deleted, and where the
// deleted records end: a reader that has saved that offset has missed none of them. The reserve, which may be nil, is
// the first to get the freed space.
func Expire(log *commitlog.Log, paths layout.Store, r *reserve.Reserve) (freed int64, err error) {
	all := log.Segments()
	if len(all) < 2 { // the last segment is never deleted
		return 0, nil
	}
	err = WithEvidence(log, paths, r, layout.Expiry{Below: all[0].End(), RecordsEnd: log.Blank(all[0])}, func() error {
		freed, err = log.RemoveFirst()
		r.Refill()
		return err
	})
	return freed, err
}

// WithEvidence records an expiry, and then runs the operation that makes the log begin there. If the operation fails,
// the expiry is taken back.
func WithEvidence(
	log *commitlog.Log, paths layout.Store, r *reserve.Reserve, e layout.Expiry, operation func() error,
) error {
	isRecorded := RecordDeletion(paths, r, e)
	err := operation()
	switch {
	case log.Min() != e.Below:
		layout.BeginExpired(paths, log.Min())
	case !isRecorded: // the operation may have freed space
		RecordDeletion(paths, r, e)
	}
	return err
}

// RecordDeletion records an expiry before its segments are deleted, and reports whether it could. A deletion must go on
// without it, because it may be the only way to free the disk. The expiry is then marked as unknown.
func RecordDeletion(paths layout.Store, r *reserve.Reserve, e layout.Expiry) bool {
	err := r.Spend(func() error { return layout.WriteExpiry(paths, e) })
	if err != nil {
		layout.ForgetExpired(paths)
	}
	return err == nil
}
