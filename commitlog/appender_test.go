package commitlog_test

import (
	"testing"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/message"
)

func TestAppendReturnsThePlacesOfABatch(t *testing.T) {
	l, next := newLog(t, false), int64(7)
	records := make([]commitlog.Record, 100)
	for i := range records {
		records[i] = commitlog.Record{Data: encode(10), Continues: true, Queue: &next}
	}
	must(t, l.a.Append(records, 42))
	for i, r := range records {
		v := message.ViewOf(r.Data)
		if r.QueueOffset != 7+int64(i) || r.StoreTime != 42 || v.BatchContinues() != (i < len(records)-1) {
			t.Fatalf("record %d: offset %d, time %d, continues: %v", i, r.QueueOffset, r.StoreTime, v.BatchContinues())
		}
	}
	l.records = records
	l.check()
}

func TestAppendAllocatesNothing(t *testing.T) {
	dir := t.TempDir()
	l, err := commitlog.Open(dir, commitlog.Options{SegmentSize: 1 << 20})
	must(t, err)
	defer l.Close()
	a, err := l.OpenAppender(0, 0, 0, commitlog.AppendOptions{})
	must(t, err)
	defer func() { must(t, a.Close()) }()
	records := []commitlog.Record{{Data: encode(10)}}
	if got := allocs.PerCall(t, func() { must(t, a.Append(records, 1)) }); got != (allocs.Count{}) {
		t.Errorf("an append allocates %+v", got)
	}
}
