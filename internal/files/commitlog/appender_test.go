package commitlog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

// readers are the ways to read one record.
var readers = map[string]func(l *testLog, off int64, size int) ([]byte, error){
	"Map": func(l *testLog, off int64, size int) ([]byte, error) {
		base, data, held, err := l.Map(off)
		if err != nil {
			return nil, err
		}
		defer held.Release()
		return bytes.Clone(data[off-base:][:size]), nil
	},
	"ReadRecord": func(l *testLog, off int64, size int) ([]byte, error) {
		v, _, err := l.ReadRecord(off, int32(size), nil)
		return raw(v, err)
	},
	"ReadRecord without size": func(l *testLog, off int64, _ int) ([]byte, error) {
		v, _, err := l.ReadRecord(off, 0, nil)
		return raw(v, err)
	},
	"ReadCold": func(l *testLog, off int64, size int) ([]byte, error) {
		b := make([]byte, size)
		n, err := l.ReadCold(b, off)
		return b[:n], err
	},
	"Scan": func(l *testLog, off int64, _ int) ([]byte, error) {
		s := l.Scan(off, l.Max(), true)
		defer s.Close()
		if s.Next() {
			return bytes.Clone(s.View().Raw()), nil
		}
		if off >= l.Max() {
			return nil, commitlog.ErrBeyond
		}
		return nil, s.Err()
	},
}

func raw(v message.View, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return v.Raw(), nil
}

func TestReadersReturnAppendedRecords(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		l.append(0)
		l.append(10, 5000, 200) // 5000: larger than a first read of unknown size
		l.fill(3)
		l.removeFirst()
		for name, read := range readers {
			for _, r := range l.records {
				if b, err := read(l, r.offset, len(r.data)); err != nil || !bytes.Equal(b, r.data) {
					t.Fatalf("%s at %d: %d bytes, %v", name, r.offset, len(b), err)
				}
			}
			if _, err := read(l, l.Max(), 100); !errors.Is(err, commitlog.ErrBeyond) {
				t.Errorf("%s at the end: %v", name, err)
			}
			if _, err := read(l, l.Min()-1000, 100); !errors.Is(err, commitlog.ErrGone) {
				t.Errorf("%s below the oldest segment: %v", name, err)
			}
		}
	})
}

func TestRecordsAreVisibleAfterAppendOrCommit(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		l.place(100)
		end := l.a.End()
		if l.a.Durable() != 0 {
			t.Errorf("durable up to %d before a commit", l.a.Durable())
		}
		want := end
		if flushed {
			want = 0
		}
		if l.Max() != want || l.a.Written() != want {
			t.Errorf("before a commit: visible up to %d, written up to %d, want %d", l.Max(), l.a.Written(), want)
		}
		must(t, l.a.Commit(context.Background(), end))
		if l.Max() != end || l.a.Written() != end || l.a.Durable() != end {
			t.Errorf("after a commit: visible up to %d, written up to %d, durable up to %d, want %d", l.Max(), l.a.Written(), l.a.Durable(), end)
		}
		l.check()
	})
}

// After each record there is room for a blank of 8 bytes.
func TestAppendRollsToNextSegment(t *testing.T) {
	const first, last = 5000, 100 // bodies of the first and the last record of three
	for left, rolls := range map[int]bool{framing.BlankSize: false, framing.BlankSize - 1: true, 0: true, -1: true} {
		for _, batch := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d bytes left, batch %v", left, batch), func(t *testing.T) {
				modes(t, func(t *testing.T, flushed bool) {
					l := newLog(t, flushed)
					second := segmentSize - left - 3*overhead - first - last
					l.append(first)
					if batch {
						l.append(second, last)
					} else {
						l.append(second)
						l.append(last)
					}
					l.check()
					if at := l.records[2].offset; rolls != (at == segmentSize) {
						t.Fatalf("the last record is at %d", at)
					}
					if !rolls {
						return
					}
					_, data, held, err := l.Map(0)
					must(t, err)
					defer held.Release()
					var blank [framing.BlankSize]byte
					end := l.records[1].end()
					framing.PutBlank(blank[:], int32(segmentSize-end))
					if !bytes.HasPrefix(data[end:], blank[:]) {
						t.Errorf("the first segment ends with % x", data[end:])
					}
				})
			})
		}
	}
}

func TestAppendAssignsOffsetsAndTimes(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		orders, refunds := int64(7), int64(0)
		end := int64(0)
		for _, call := range []struct{ now, stored int64 }{{1000, 1000}, {900, 1000}, {1001, 1001}} { // the clock may go back
			records := []commitlog.Record{
				{Data: encode(1), Queue: &orders},
				{Data: encode(2)}, // of no queue
				{Data: encode(3), Queue: &refunds},
				{Data: encode(4), Queue: &orders},
			}
			want := []int64{orders, 0, refunds, orders + 1}
			must(t, l.a.Append(records, call.now))
			for i, p := range records {
				v, err := message.Decode(p.Data)
				must(t, err)
				if p.Offset != end || p.QueueOffset != want[i] || p.StoreTime != call.stored {
					t.Errorf("record %d: %d in the log, %d in its queue, at %d; want %d, %d, %d", i, p.Offset, p.QueueOffset, p.StoreTime, end, want[i], call.stored)
				}
				if v.PhysicalOffset() != p.Offset || v.QueueOffset() != p.QueueOffset || v.StoreTimestamp() != p.StoreTime {
					t.Errorf("record %d has other values than Append returned", i)
				}
				end = p.End()
			}
		}
		if orders != 13 || refunds != 3 {
			t.Errorf("the queues end at %d and %d", orders, refunds)
		}
	})
}

func TestBatchesCrossSegments(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		for range 20 {
			l.append(10, 20, 30)       // stored into the mapping in Written mode
			l.append(5000, 6000, 4000) // written by one system call for each segment
		}
		l.check()
	})
}

func TestRefusedRecordsLeaveLogUnchanged(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		l.append(segmentSize - overhead - framing.BlankSize) // as large as a record can be
		l.append(100)
		end := l.a.End()
		for _, bodies := range [][]int{
			{segmentSize - overhead - framing.BlankSize + 1}, {100, segmentSize / 2, segmentSize / 2},
		} {
			next := l.next
			var records []commitlog.Record
			for _, n := range bodies {
				records = append(records, commitlog.Record{Data: encode(n), Queue: &next})
			}
			if err := l.a.Append(records, 1); !errors.Is(err, commitlog.ErrTooLarge) {
				t.Errorf("bodies of %d: %v", bodies, err)
			}
			if l.a.End() != end || next != l.next {
				t.Errorf("after a refusal the log ends at %d and the queue at %d, want %d and %d", l.a.End(), next, end, l.next)
			}
		}
		l.append(100)
		l.check()
	})
}

// Every producer finds its record durable and visible when its commit returns.
func TestConcurrentCommitsAreDurableAndVisible(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		var group sync.WaitGroup
		for range 8 {
			group.Go(func() {
				for range 20 {
					p := []commitlog.Record{{Data: encode(500)}}
					if err := errors.Join(l.a.Append(p, 1), l.a.Commit(context.Background(), p[0].End())); err != nil {
						t.Error(err)
						return
					}
					if durable := l.a.Durable(); durable < p[0].End() {
						t.Errorf("a record ends at %d, and the log is durable up to %d", p[0].End(), durable)
					}
					if v, _, err := l.ReadRecord(p[0].Offset, int32(len(p[0].Data)), nil); err != nil || !bytes.Equal(v.Raw(), p[0].Data) {
						t.Errorf("record at %d: %v", p[0].Offset, err)
					}
				}
			})
		}
		group.Wait()
	})
}

func TestHighWatermarkObeysLimit(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		l.append(100, 100)
		visible := l.Max()
		l.a.SetLimit(0)
		if l.Max() != visible {
			t.Errorf("the limit has lowered the high watermark from %[2]d to %[1]d", l.Max(), visible)
		}
		l.append(100, 100)
		l.fill(2)
		l.append(100)
		if l.Max() != visible {
			t.Errorf("visible up to %d in spite of the limit", l.Max())
		}
		third, last := l.records[2], l.records[len(l.records)-1]
		beforeBlank := l.records[len(l.records)-1]
		for _, r := range l.records {
			if r.end() < segmentSize {
				beforeBlank = r
			}
		}
		for _, step := range []struct{ limit, visible int64 }{
			{third.end() - 1, third.offset},
			{third.end(), third.end()},
			{third.offset, third.end()}, // visible before
			{segmentSize - 1, beforeBlank.end()},
			{segmentSize, segmentSize},
			{last.offset + 1, last.offset},
			{math.MaxInt64, last.end()},
		} {
			l.a.SetLimit(step.limit)
			if l.Max() != step.visible {
				t.Errorf("limit %d: visible up to %d, want %d", step.limit, l.Max(), step.visible)
			}
		}
		l.append(100)
		l.check()
	})
}

func TestClosedAppenderRefusesRecords(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := openLog(t, t.TempDir(), flushed)
		l.append(segmentSize - 1000) // the next segment is created in advance
		_, data, held, err := l.Map(0)
		must(t, err)
		must(t, l.a.Close())
		if err := l.a.Append([]commitlog.Record{{Data: encode(1)}}, 1); !errors.Is(err, commitlog.ErrFailed) {
			t.Errorf("append to a closed log: %v", err)
		}
		if files := l.files(); len(files) != 1 {
			t.Errorf("segments at %d are left, the log has one", files)
		}
		l.Close()
		if !bytes.Equal(data[:l.records[0].end()], l.records[0].data) {
			t.Error("mapped bytes have changed while they were held")
		}
		held.Release()
		again := openLog(t, l.dir, flushed)
		defer again.close()
		again.records = l.records
		again.append(10)
		again.check()
	})
}

// A part of another log can be as large as a segment, and larger. If the disk had no space for it, Room must be able to
// find out that there is space again.
func TestRoomForMoreThanASegment(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		for range 3 { // in an empty log, and in two that end within a segment
			for _, n := range []int64{
				1, segmentSize / 2, segmentSize - framing.BlankSize, segmentSize - 1, segmentSize, segmentSize + 1,
				5 * segmentSize,
			} {
				if err := l.a.Room(n); err != nil {
					t.Errorf("%d bytes at %d: %v", n, l.a.End(), err)
				}
			}
			l.append(1000)
		}
		l.check()
	})
}

// A reader skips deleted messages. It does not skip messages that a concurrent truncation removes, because
// others replace them.
func TestTruncatedSegmentIsBeyondTheLog(t *testing.T) {
	l := newLog(t, false)
	l.fill(3)
	off := l.Segments()[2].Base
	l.Drop(off) // the reader has read Max before
	if _, _, _, err := l.Map(off); !errors.Is(err, commitlog.ErrBeyond) {
		t.Errorf("Map: %v, want %v", err, commitlog.ErrBeyond)
	}
	if _, err := l.ReadCold(make([]byte, 10), off); !errors.Is(err, commitlog.ErrBeyond) {
		t.Errorf("ReadCold: %v, want %v", err, commitlog.ErrBeyond)
	}
}
