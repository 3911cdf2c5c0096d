package getmessage

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/memo"
)

// Request is one pull at a store: of Store.Get, Store.Pull or Store.PullAny. A node takes a node.PullRequest instead.
//
// A request for 500 messages gets up to 500, as far as they fit into 256 KiB. For more bytes, also set MaxBytes, or
// raise the store's [Limits]. A batch can be shorter: it ends where resident records meet those on disk, for example.
// So a short batch is not the end of the queue: compare NextOffset with MaxOffset. The first message that matches is
// returned whatever its size.
type Request struct {
	Group   string // consumer group
	Topic   string
	QueueID int32
	// Offset is the queue offset of the first message. Without Advance, the same request gets the same batch again.
	Offset int64
	// Advance makes Store.Pull and Store.PullAny set Offset to the NextOffset of each batch that they return, so that a
	// loop of pulls reads on. Store.Get ignores it: Get never changes a request.
	Advance bool
	// MaxMessages limits the number of messages; 0: 32. Below 0 it is 1, as RocketMQ treats 0.
	MaxMessages int
	MaxBytes    int64  // of all records, at most 128 MiB; 0: the store's Limits
	Filter      Filter // nil: all messages
	// Verify compares the checksums even if the store or the [Reader] has NoVerify. Otherwise every pull does that.
	Verify bool

	// Mark is set by Store.Pull and Store.PullAny. Leave it zero in a new request.
	Mark Mark `json:"-"`
}

// Limits are upper limits of a batch, whatever the request allows. The first message that matches is always
// returned, whatever its size.
//
// The defaults of the fields are RocketMQ's, and apply to requests for up to 32 messages. For a larger request, the
// fields that are 0 allow 65,536 messages and its MaxBytes, or else 256 KiB, and a filter examines 25 entries for each
// requested message. On disk and at a slave, such a batch also ends once it has passed so many records of other queues
// that their readers could no longer share its reads.
//
// If both disk limits of a store are 0, records that were read ahead count as resident here: see
// [Reader.IncludeLoaded]. If you set one of them, or choose the policy [Distance], the disk limits apply to every pull
// from disk, as in RocketMQ.
type Limits struct {
	MemoryBytes    int64 // of records that are resident; 0: 262144
	MemoryMessages int   // number of resident records; 0: 32
	DiskBytes      int64 // of records that are read from disk; 0: 65536
	DiskMessages   int   // number of records that are read from disk; 0: 8
	// FilterBytes limits the queue entries that one pull reads while its filter rejects messages, in bytes of 20
	// for each entry; 0: 16000. A pull for more messages reads more.
	FilterBytes int64
}

const (
	defaultFilterBytes = 16000 // source: MessageStoreConfig, as for the other defaults
	defaultMessages    = memo.DefaultMessages
	defaultBytes       = 256 << 10
	defaultDiskCount   = 8
	defaultDiskBytes   = 64 << 10
	minPullBytes       = 100
	maxPullBytes       = 128 << 20

	// largeMessages is the default limit of a request for more than defaultMessages. It bounds the lists of a batch.
	largeMessages = 1 << 16
)

// WithDefaults returns the limits with the defaults for those that are 0, or an error for negative ones.
func (l Limits) WithDefaults() (Limits, error) {
	err := errors.Join(
		setDefault("MemoryBytes", &l.MemoryBytes, defaultBytes),
		setDefault("MemoryMessages", &l.MemoryMessages, defaultMessages),
		setDefault("DiskBytes", &l.DiskBytes, defaultDiskBytes),
		setDefault("DiskMessages", &l.DiskMessages, defaultDiskCount),
		setDefault("FilterBytes", &l.FilterBytes, defaultFilterBytes))
	return l, err
}

func setDefault[T int | int64](name string, limit *T, value T) error {
	if *limit < 0 {
		return fmt.Errorf("limit %s is %d, must not be negative", name, *limit)
	}
	if *limit == 0 {
		*limit = value
	}
	return nil
}

// setLimits combines the limits of the reader with those of a request.
func (s *scan) setLimits(req *Request) {
	s.maxMessages, s.maxBytes = cmp.Or(req.MaxMessages, defaultMessages), maxPullBytes
	if req.MaxBytes != 0 {
		s.maxBytes = min(max(req.MaxBytes, minPullBytes), maxPullBytes)
	}
	set, l := &s.Limits, &s.limits
	*l = Limits{defaultBytes, defaultMessages, defaultDiskBytes, defaultDiskCount, defaultFilterBytes}
	s.isLarge = s.maxMessages > defaultMessages && set.hasDefault()
	if s.isLarge {
		s.maxMessages = min(s.maxMessages, max(largeMessages, set.MemoryMessages, set.DiskMessages))
		l.MemoryMessages = largeMessages
		if req.MaxBytes != 0 { // other callers size their buffers and results by the default
			l.MemoryBytes = s.maxBytes
		}
		l.DiskMessages = max(l.DiskMessages, cmp.Or(set.MemoryMessages, l.MemoryMessages))
		l.DiskBytes = max(l.DiskBytes, cmp.Or(set.MemoryBytes, l.MemoryBytes))
		perMessage := int64(defaultFilterBytes / defaultMessages)
		l.FilterBytes = min(int64(min(s.maxMessages, largeMessages))*perMessage, largeMessages*consumequeue.EntrySize)
	}
	override(&l.MemoryBytes, set.MemoryBytes)
	override(&l.MemoryMessages, set.MemoryMessages)
	override(&l.DiskBytes, set.DiskBytes)
	override(&l.DiskMessages, set.DiskMessages)
	override(&l.FilterBytes, set.FilterBytes)
	s.maxEntries = max((l.FilterBytes+consumequeue.EntrySize-1)/consumequeue.EntrySize, int64(s.maxMessages))
}

func (l *Limits) hasDefault() bool {
	return l.MemoryBytes == 0 || l.MemoryMessages == 0 || l.DiskBytes == 0 || l.DiskMessages == 0 || l.FilterBytes == 0
}

func override[T int | int64](limit *T, value T) {
	if value != 0 {
		*limit = value
	}
}
