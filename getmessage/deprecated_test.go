package getmessage_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestDeprecatedWriteToWritesAFrame(t *testing.T) {
	l := newFileLog(t, 3, 100, scattered)
	var b getmessage.Batch
	l.get(&b)
	var out bytes.Buffer
	n, err := b.WriteTo(&out, []byte("head"))
	if want := l.frame("head"); err != nil || n != int64(len(want)) || !bytes.Equal(out.Bytes(), want) {
		t.Errorf("%d bytes, want %d: %v", n, len(want), err)
	}
	b.Release()
	if n, err := b.WriteTo(&out, nil); n != 0 || !errors.Is(err, getmessage.ErrReleased) {
		t.Errorf("%d bytes of a released batch: %v", n, err)
	}
}

func TestDeprecatedDamagedListsTheSkippedRecordsOfEachPull(t *testing.T) {
	built := storetest.New(t, t.TempDir(), storetest.Options{})
	var records []storetest.Record
	for range 5 {
		records = append(records, built.Add("orders", 0, 100))
	}
	built.Close()
	s := storetest.Open(t, built.Dir(), warmlog.Options{})
	for _, r := range records[1:3] {
		file, at := built.Segment(r.Offset)
		storetest.Flip(t, file, at+4, 0) // the magic number
	}
	var b getmessage.Batch
	defer b.Release()
	for offset, want := range []int{2, 2, 1, 0} {
		must(t, s.Get(t.Context(), &getmessage.Request{Topic: "orders", Offset: int64(offset)}, &b))
		if len(b.Damaged) != want || !slices.Equal(b.Damaged, b.Corrupt) {
			t.Errorf("from offset %d: damaged %v, corrupt %v, want %d", offset, b.Damaged, b.Corrupt, want)
		}
	}
}
