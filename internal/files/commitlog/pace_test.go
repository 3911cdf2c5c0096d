package commitlog

import (
	"bytes"
	"testing"
	"time"

	"github.com/warmlog/warmlog/message"
)

func TestPiecesFollowTheRate(t *testing.T) {
	after := func(d time.Duration, perSecond int64) (p pace) {
		for range d / pollInterval {
			p = p.after(perSecond/int64(time.Second/pollInterval), pollInterval)
		}
		return p
	}
	busy := after(time.Second, 1e9)
	paused := busy.after(1<<10, 10*time.Second)
	for name, row := range map[string]struct {
		pace pace
		want int64
	}{
		"500 messages a second":   {after(time.Second, 600e3), minPiece},
		"5,000 messages a second": {after(time.Second, 6e6), 32 << 10},
		"12 ms of a burst":        {after(12*time.Millisecond, 1e9), burstPiece},
		"a burst of 60 MB":        {after(60*time.Millisecond, 1e9), burstPiece},
		"a lasting load":          {busy, maxPiece},
		"one message of 64 KiB":   {pace{}.after(64<<10, pollInterval), minPiece},
		"a pause after a load":    {paused, minPiece},
		"a burst after a pause":   {paused.after(2<<20, pollInterval), burstPiece},
		"a truncation":            {pace{}.after(-1<<30, pollInterval), minPiece},
	} {
		if got := row.pace.piece(); got != row.want || row.pace.rate < 0 {
			t.Errorf("%s: pieces of %d bytes at %+v, want %d", name, got, row.pace, row.want)
		}
	}
}

func TestLargeAppendsBypassSmallPiecesAndSmallPages(t *testing.T) {
	for name, row := range map[string]struct {
		size, piece      int64
		smallPages, want bool
	}{
		"small append":      {size: minWrite - 1, piece: minPiece, smallPages: true},
		"small pieces":      {size: minWrite, piece: minPiece, want: true},
		"large pieces":      {size: 64 << 10, piece: maxPiece},
		"small pages":       {size: 64 << 10, piece: maxPiece, smallPages: true, want: true},
		"very large append": {size: 1 << 20, piece: maxPiece, want: true},
	} {
		var p preallocator
		p.maxMapped.Store(row.piece / pieceAppends)
		p.hasSmallPages.Store(row.smallPages)
		if got := p.prefersWrite(row.size); got != row.want {
			t.Errorf("%s: bypasses the mapping: %v", name, got)
		}
	}
}

// At a high rate, large batches are copied into the mapping, whose written part is dropped from the page table. The
// files must have all bytes, also of a batch that spans two segments.
func TestLargeBatchesOfABusyLogAreMapped(t *testing.T) {
	const segmentSize, batch = 3 * maxPiece, 64
	openBoth(t, segmentSize, 0, func(string) {}, func(l *Log, a *Appender) {
		a.prepared.quit() // the test sets the rate
		a.prepared.done.Wait()
		var all []Record
		for len(l.Segments()) < 2 {
			a.prepared.prepare(a.End(), pace{rate: 1e9})
			a.prepared.hasSmallPages.Store(false) // on any file system
			records := make([]Record, batch)
			for i := range records {
				m := message.Message{Topic: "orders", Body: bytes.Repeat([]byte{byte(len(all) + i)}, 1000)}
				records[i] = Record{Data: message.AppendRecord(nil, &m, m.BornHost, false), Continues: true}
			}
			if err := a.Append(records, 1); err != nil {
				t.Fatal(err)
			}
			mayBuffer := len(all) == 0 || a.o.Flushed || a.prepared.bySystemCall
			if a.prepared.bypassed.Load() && !mayBuffer || a.End() != records[batch-1].End() {
				t.Fatalf("the batch at %d is buffered, or the log ends at %d", records[0].Offset, a.End())
			}
			all = append(all, records...)
		}
		if err := a.Commit(t.Context(), a.End()); err != nil {
			t.Fatal(err)
		}
		for _, r := range all {
			if v, _, err := l.ReadRecord(r.Offset, 0, nil); err != nil || !bytes.Equal(v.Raw(), r.Data) {
				t.Fatalf("the record at %d differs: %v", r.Offset, err)
			}
		}
	})
}
