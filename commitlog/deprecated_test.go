//lint:file-ignore SA1019 this is a program of release 0.2

//nolint:staticcheck // likewise
package commitlog_test

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

func TestSlotOfFileCacheKeepsItsLastValue(t *testing.T) {
	slot := commitlog.NewFileCache(1).Slot("unopened", 1, 0)
	slot.SetValue(7, "seven")
	if got, other := slot.Value(7), slot.Value(8); got != "seven" || other != nil {
		t.Errorf("got %v, and %v for another key", got, other)
	}
}

func TestDeprecatedMethodsWithInternalTypesAppend(t *testing.T) {
	open := func() *commitlog.Appender {
		l, err := commitlog.Open(t.TempDir(), commitlog.Options{SegmentSize: 1 << 16})
		storetest.Must(t, err)
		var o commitlog.AppendOptions
		o.SetStoreParts(nil, nil)
		a, err := l.OpenAppender(0, 0, 0, o)
		storetest.Must(t, err)
		t.Cleanup(l.Close)
		t.Cleanup(func() { storetest.Must(t, a.Close()) })
		return a
	}
	master, slave, m := open(), open(), &message.Message{Topic: "orders"}
	records := []commitlog.Record{{Data: message.AppendRecord(nil, m, m.BornHost, false), Queue: new(int64)}}
	effects := 0
	records[0].SetAccess(reserve.All)
	records[0].SetEffect(func([]byte) { effects++ })
	records[0].SetExpectation(&generation.Expectation{End: 0})
	storetest.Must(t, master.Append(records, 1))
	if err := master.Append(records, 1); !errors.Is(err, generation.ErrUnexpected) || effects != 1 {
		t.Errorf("the second append at offset 0: %v, after %d effects", err, effects)
	}
	if err := slave.AppendRawWith(reserve.All, 0, records[0].Data); err != nil || slave.End() != master.End() {
		t.Errorf("the copy ends at %d, want %d: %v", slave.End(), master.End(), err)
	}
}
