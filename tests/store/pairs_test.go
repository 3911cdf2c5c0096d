package store_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// pairStore is a closed store with two segments, and a deleted topic.
type pairStore struct {
	layout.Store
	messages    int64
	lastSegment string
	last        []int64 // places of the records in the last segment, and their end
}

var pairOptions = warmlog.Options{SegmentSize: 1 << 16, NoIndex: true}

func newPairStore(t *testing.T) *pairStore {
	p := &pairStore{Store: layout.Store(t.TempDir()), messages: 80}
	s := storetest.Create(t, string(p.Store), pairOptions)
	storetest.Append(t, s, "deleted", 0, 0, 1)
	storetest.Must(t, s.DeleteTopic(context.Background(), "deleted"))
	var end int64
	for offset := range p.messages {
		at, err := s.Append(context.Background(), storetest.Message("t", 0, offset, 1000))
		storetest.Must(t, err)
		if in := at.PhysicalOffset - pairOptions.SegmentSize; in >= 0 {
			p.last = append(p.last, in)
			end = in + int64(at.Size)
		}
	}
	p.last = append(p.last, end)
	p.lastSegment = filepath.Join(p.CommitLog(), layout.FileName(pairOptions.SegmentSize))
	storetest.Must(t, s.Close())
	return p
}

func (p *pairStore) wantNote(t *testing.T, text string) {
	notes := storetest.Create(t, string(p.Store), pairOptions).Notes()
	if !strings.Contains(strings.Join(notes, "\n"), text) {
		t.Errorf("notes %q lack %q", notes, text)
	}
}

func TestOneDamagedFileHidesNoOtherFault(t *testing.T) {
	type step func(*testing.T, *pairStore)
	flipCheckpoint := func(at int64) step {
		return func(t *testing.T, p *pairStore) { storetest.Flip(t, p.Checkpoint(), at, 0) }
	}
	damages := map[string]step{
		"no state":          func(t *testing.T, p *pairStore) { storetest.Must(t, os.Remove(p.State())) },
		"no checkpoint":     func(t *testing.T, p *pairStore) { storetest.Must(t, os.Remove(p.Checkpoint())) },
		"checkpoint time":   flipCheckpoint(5),
		"checkpoint offset": flipCheckpoint(45),
	}
	faults := map[string]step{
		"last segment": func(t *testing.T, p *pairStore) {
			storetest.Must(t, os.Remove(p.lastSegment))
			for attempt := range 2 {
				if _, err := warmlog.Open(string(p.Store), pairOptions); !errors.Is(err, warmlog.ErrLogMissing) {
					t.Fatalf("Open %d: %v", attempt, err)
				}
			}
		},
		"zeros at the end": func(t *testing.T, p *pairStore) {
			storetest.WriteAt(t, p.lastSegment, p.last[3], make([]byte, pairOptions.SegmentSize-p.last[3]))
			p.wantNote(t, "are lost")
		},
		"corrupt record and a kill": func(t *testing.T, p *pairStore) {
			storetest.Flip(t, p.lastSegment, p.last[3]+200, 0)
			storetest.Must(t, layout.CreateAbort(p.Abort()))
			offsets, errs := storetest.Messages(t, storetest.Create(t, string(p.Store), pairOptions), "t", 0)
			if int64(len(offsets)) != p.messages-1 || len(errs) != 1 {
				t.Errorf("%d of %d messages, errors %v", len(offsets), p.messages, errs)
			}
		},
	}
	storetest.Each(t, damages, func(t *testing.T, damage step) {
		storetest.Each(t, faults, func(t *testing.T, fault step) {
			p := newPairStore(t)
			damage(t, p)
			fault(t, p)
		})
	})
}

// Releases up to 0.5 delete without a record, so only the file has their tombstones.
func TestQueueThatReturnsWithoutItsTombstoneIsReported(t *testing.T) {
	p := newPairStore(t)
	o := pairOptions
	o.Role, o.PauseRetention = getmessage.Slave, true
	s := storetest.Create(t, string(p.Store), o)
	must(t, parts.Of(s).ApplyDeletions([]warmlog.Deletion{{Topic: "t", Position: parts.Of(s).Ends().Written}}))
	must(t, s.SetRole(t.Context(), getmessage.Master))
	storetest.Append(t, s, "other", 0, 0, 1)
	must(t, s.Close())
	storetest.Must(t, errors.Join(os.Remove(p.Deleted()), os.RemoveAll(p.ConsumeQueue())))
	p.wantNote(t, "deleted queue t/0")
}

func TestLostTombstonesReturnFromTheirRecords(t *testing.T) {
	for _, losesQueues := range []bool{false, true} {
		p := newPairStore(t)
		must(t, os.Remove(p.Deleted()))
		if losesQueues {
			must(t, os.RemoveAll(p.ConsumeQueue()))
		}
		s := storetest.Create(t, string(p.Store), pairOptions)
		waitfor.Equal(t, "the tombstones", 1, func() int { return len(s.Deletions()) })
		storetest.Whole(t, s, "deleted", 0, 0)
	}
}

func TestTornWriteIsFoundWithoutTheAbortFile(t *testing.T) {
	p := newPairStore(t)
	end := p.last[len(p.last)-1]
	m := &message.Message{Topic: "torn", Body: []byte("x")}
	record := message.AppendRecord(nil, m, pairOptions.StoreHost, false)
	message.Stamp(record, 0, pairOptions.SegmentSize+end, 1, false)
	clear(record[len(record)-4:])
	storetest.WriteAt(t, p.lastSegment, end, record)
	s := storetest.Create(t, string(p.Store), pairOptions)
	if got := s.Stats().Written; got != pairOptions.SegmentSize+end {
		t.Errorf("the log ends at %d, after the torn record; queues %v", got, s.Queues())
	}
}
