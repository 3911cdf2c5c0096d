package warmlog

import (
	"testing"

	"github.com/warmlog/warmlog/internal/store/health"
)

// The names are declared twice, so that the documentation of this package shows their values.
func TestConditionsHaveTheirDocumentedNames(t *testing.T) {
	for documented, reported := range map[string]health.Name{
		DiskWarning:     health.DiskWarning,
		DiskCleaning:    health.DiskCleaning,
		DiskFull:        health.DiskFull,
		NoSpace:         health.NoSpace,
		KeptUnread:      health.KeptUnread,
		KeptJournal:     health.KeptJournal,
		KeptShared:      health.KeptShared,
		ProgressUnsaved: health.ProgressUnsaved,
		ClockDoubtful:   health.ClockDoubtful,
		RetentionFailed: health.RetentionFailed,
		NoCheckpoint:    health.NoCheckpoint,
		IndexBehind:     health.IndexBehind,
		DispatchWaits:   health.DispatchWaits,
		DeliveryFailed:  health.DeliveryFailed,
		WorkLost:        health.WorkLost,
		CorruptRecords:  health.CorruptRecords,
		AppendBlocked:   health.AppendBlocked,
		AppendFailed:    health.AppendFailed,
		DispatchFailed:  health.DispatchFailed,
	} {
		if documented != string(reported) {
			t.Errorf("the condition %s is reported as %s", documented, reported)
		}
	}
}
