// Package supply answers the requests of a master that fetches records from this store. Package remote has the
// master's side, and explains when it fetches.
package supply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

// Store is the store that supplies, as far as a Supplier reads through it.
type Store interface {
	// Answer answers a pull whose offset belongs to the present generation of its queue.
	Answer(context.Context, *getmessage.Request, *getmessage.Batch, pulls.Options) error
	// AwaitVisible waits until the queues have every message of the visible log, and returns the dispatched offset.
	AwaitVisible(context.Context) (int64, error)
	// FindQueue returns a queue after dispatching the rest of the log.
	FindQueue(ctx context.Context, topic string, id int32) (q view.Queue, isKnown bool, err error)
	// ReadAheadBudget returns the bytes of memory for reading ahead.
	ReadAheadBudget() int64
}

// Supplier answers for one store. It has no state, so it may be called concurrently.
type Supplier struct {
	Store   Store
	Queues  *view.Queues
	Records *record.Source
	Reader  *getmessage.Reader
	Limits  getmessage.Limits // of pulls, with their defaults
}

const (
	// An answer ends after maxSupplyTime, so that a slow disk gives short answers instead of late ones.
	maxSupplyTime = 100 * time.Millisecond
	// An answer ends when it spans this part of the read-ahead. The queues of a topic then stay close enough together
	// in the log to share one scan, however few messages some of them have
	// (TestMasterReadsNoEvictedBacklogAndItsSlaveReadsItOnce).
	supplySpanShare = 16
	maxSupplySpan   = 8 << 20
)

// supplying is the answer of a slave while it grows.
type supplying struct {
	remote.Answer
	request *remote.Request
	// from and to are the physical offsets of its first and its last record.
	from, to int64
}

// Supply answers the request of a master. It appends the records to an empty buffer.
func (s *Supplier) Supply(ctx context.Context, r *remote.Request, buffer []byte) (remote.Answer, error) {
	if err := s.awaitDispatched(ctx, r.Dispatched); err != nil {
		return remote.Answer{}, err
	}
	if r.IsRecord {
		return s.supplyRecord(ctx, r.Offset, buffer)
	}
	first, err := s.firstFor(ctx, r)
	a := supplying{Answer: remote.Answer{First: first, Next: r.Offset, Records: buffer}, request: r}
	if err != nil || first > r.Offset || r.FirstOnly {
		return a.Answer, err
	}
	get := getmessage.Request{Group: r.Group, Topic: r.Topic, QueueID: r.QueueID, Verify: true}
	o := pulls.Options{IsOwn: true, Fetch: getmessage.Fetch{Relayed: true}} // the group is at the master
	if len(r.Rejected) > 0 {
		get.Filter = rejectedTags(r.Rejected)
	}
	var b getmessage.Batch
	defer b.Release()
	b.Decision.Cold = true // as after an earlier batch, which saves the prefetches of pages that are probably absent
	began, maxSpan := time.Now(), min(s.Store.ReadAheadBudget()/supplySpanShare, maxSupplySpan)
	for isFull := false; !isFull && a.Next < r.End; {
		get.Offset, get.MaxBytes = a.Next, int64(r.MaxBytes-len(a.Records))
		if err := s.Store.Answer(ctx, &get, &b, o); err != nil {
			return a.endFor(err)
		}
		if len(b.Corrupt) > 0 && get.Filter != nil { // only a gap between offsets shows which message is corrupt
			get.Filter = nil
			continue
		}
		if err := getmessage.Guard(func() { a.add(&b) }); err != nil {
			return remote.Answer{}, err
		}
		if len(b.Corrupt) > 0 && a.Next == r.Offset {
			c := b.Corrupt[0]
			a.Corrupt = &remote.Corruption{File: c.File, Offset: c.Offset, Reason: c.Err.Error()}
			break
		}
		if a.Next == get.Offset {
			return a.endFor(fmt.Errorf("%s/%d at %d: %v", r.Topic, r.QueueID, a.Next, b.Status))
		}
		meanSize := int(b.Bytes) / max(len(b.Records()), 1)
		isFull = len(a.Records)+meanSize > r.MaxBytes || a.to-a.from > maxSpan || len(b.Corrupt) > 0 ||
			s.wasReadAlone(&b) || time.Since(began) > maxSupplyTime
	}
	return a.Answer, nil
}

// wasReadAlone reports whether a batch was cut to the limits for the disk, because no scan has loaded its records. More
// of them would need a read each, and would take the queue away from the others before these can share a scan. With
// 1,000 queues, that made a backlog a hundred times slower (BenchmarkFetch).
func (s *Supplier) wasReadAlone(b *getmessage.Batch) bool {
	r, limits := s.Reader, &s.Limits
	isShort := len(b.Records()) <= limits.DiskMessages && b.Bytes <= limits.DiskBytes
	return b.Decision.Cold && isShort && r.IncludeLoaded && r.Policy != getmessage.Distance
}

// add adds the messages of a batch, up to the first corrupt one.
func (a *supplying) add(b *getmessage.Batch) {
	r, records, isWhole := a.request, b.Records(), len(b.Corrupt) == 0
	for i := range records {
		offset, _ := remote.OffsetIn(&records[i], r.Name) // the pull has checked it
		if offset >= r.End || !isWhole && offset != a.Next {
			break
		}
		a.Next, a.to = offset+1, records[i].PhysicalOffset()
		if len(a.Records) == 0 {
			a.from = a.to
		}
		a.Records = append(a.Records, records[i].Raw()...)
	}
	if isWhole && (b.Status == getmessage.Found || b.Status == getmessage.NoMatchedMessage) {
		a.Next = min(b.NextOffset, r.End)
	}
}

// endFor returns the messages so far, or else the reason why there are none.
func (a *supplying) endFor(reason error) (remote.Answer, error) {
	if a.Next > a.request.Offset {
		return a.Answer, nil
	}
	return remote.Answer{}, reason
}

// awaitDispatched returns an error unless this store knows the trims and deletions up to a physical offset.
func (s *Supplier) awaitDispatched(ctx context.Context, physical int64) error {
	at, err := s.Store.AwaitVisible(ctx)
	if err != nil {
		return err
	}
	if at < physical {
		return fmt.Errorf("the log is copied up to %d, and not up to %d", at, physical)
	}
	return nil
}

// supplyRecord answers the request for the message at a physical offset.
func (s *Supplier) supplyRecord(ctx context.Context, physical int64, buffer []byte) (remote.Answer, error) {
	v, _, err := s.Records.At(ctx, physical, nil)
	isRemoved := errors.Is(err, commitlog.ErrGone)
	if err == nil {
		isRemoved, err = s.Queues.IsRemoved(ctx, &v)
	}
	switch c, isCorrupt := errors.AsType[*message.CorruptionError](err); {
	case isRemoved:
		return remote.Answer{First: physical + 1}, nil
	case isCorrupt:
		return remote.Answer{Corrupt: &remote.Corruption{File: c.File, Offset: c.Offset, Reason: c.Err.Error()}}, nil
	case err != nil:
		return remote.Answer{}, err
	}
	return remote.Answer{Records: append(buffer, v.Raw()...)}, nil
}

// firstFor returns [remote.Answer].First.
func (s *Supplier) firstFor(ctx context.Context, r *remote.Request) (int64, error) {
	q, isKnown, err := s.Store.FindQueue(ctx, r.Topic, r.QueueID)
	if err != nil {
		return 0, err
	}
	if !isKnown { // all its messages are older than this log
		return r.End, nil
	}
	if r.Physical == remote.Expired {
		return q.OffsetAt(ctx, r.Floor)
	}
	first, _, err := q.Bounds(ctx)
	return first, err
}

// rejectedTags is the filter of a request: it rejects some tag codes.
type rejectedTags []int64

func (f rejectedTags) MatchEntry(tagCode int64) bool         { return !slices.Contains(f, tagCode) }
func (f rejectedTags) MatchRecord(int64, *message.View) bool { return true }
