package broker

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/message"
)

// viewMessage handles VIEW_MESSAGE_BY_ID. The answer has the record at a physical offset.
func (b *Broker) viewMessage(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	offset := h.Int64("offset")
	if h.Err != nil {
		return h.Err
	}
	v, err := b.readRecord(r, offset, lookupPatience)
	if err != nil {
		return err
	}
	removed, err := b.parts.Queues.IsRemoved(b.ctx, &v)
	if err != nil {
		return err
	}
	if removed {
		return protocol.Refuse(remoting.SystemError, "can not find message by the offset, %d: it was removed", offset)
	}
	answer.Body = v.Raw()
	return nil
}

// maxReading limits the records that are read, but not yet counted as memory of their requests.
const maxReading = 8

// The time for which a request waits for a slave that may have its record.
const (
	lookupPatience = 2 * time.Second
	// RocketMQ's Go client takes any answer to a returned message for a success, and commits. Without an answer it
	// keeps the message, so the broker waits for longer than any client does.
	retryPatience = 40 * time.Second
)

// readRecord returns the record at a physical offset, if the user of a request has the permission for it. The
// error may be protocol.NoRoom.
func (b *Broker) readRecord(r *remoting.Request, offset int64, patience time.Duration) (message.View, error) {
	if !b.reading.acquire(r.Conn()) {
		return message.View{}, remoting.ErrClosed
	}
	v, _, err := b.store.Record(offset, nil)
	if errors.Is(err, warmlog.ErrGone) {
		b.reading.release() // the wait must not hold up other requests
		v, err = b.olderRecord(offset, patience, err)
	} else {
		defer b.reading.release()
	}
	if err != nil {
		return v, protocol.Refuse(remoting.SystemError, "can not find message by the offset, %d: %v", offset, err)
	}
	if err := b.authorizeRecord(r, &v, patience); err != nil {
		return v, err
	}
	if err := protocol.Reserve(r.Ticket(), int64(len(v.Raw()))); err != nil {
		return message.View{}, err
	}
	return v, r.Ticket().AddMemory(len(v.Raw()))
}

// olderRecord gets a record that has expired here from a slave. It returns gone if no slave has it.
func (b *Broker) olderRecord(offset int64, patience time.Duration, gone error) (message.View, error) {
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	for {
		v, err := b.parts.History.Record(ctx, offset)
		if errors.Is(err, warmlog.ErrGone) {
			return v, gone
		}
		if !errors.Is(err, sources.ErrAbsent) || !wake.Pause(ctx, remote.Patience) {
			return v, err
		}
	}
}

// maxFoundBytes limits the messages in an answer to half of a frame.
const maxFoundBytes = 8 << 20

const (
	narrowSearch = "search again with an earlier endTimestamp"
	searchSlave  = "the search has not seen the older messages that only another broker has: search there, too"
)

// queryMessage handles QUERY_MESSAGE. The answer has the newest messages of a topic with a key.
func (b *Broker) queryMessage(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	q := warmlog.KeyQuery{
		Topic: h.String("topic"),
		Key:   h.String("key"),
		From:  h.Int64("beginTimestamp"),
		To:    h.Int64("endTimestamp"),
		Max:   int(h.Int32("maxNum")),
	}
	if h.Err != nil {
		return h.Err
	}
	if h.Bool("_UNIQUE_KEY_QUERY", false) {
		q.Max = 32
	}
	q.Max = max(1, min(q.Max, 64))
	found, err := b.store.FindByKey(b.ctx, q)
	if err != nil {
		return err
	}
	var records [][]byte
	var corrupt error
	for _, c := range found.Corrupt {
		if filepath.Dir(c.File) == parts.Of(b.store).Paths.CommitLog() { // a corrupt index file costs only time
			corrupt = c
		}
	}
	size := 0
	for _, offset := range slices.Backward(found.Offsets) { // the newest first, in case of too many bytes
		v, _, err := b.store.Record(offset, nil)
		if errors.Is(err, warmlog.ErrGone) || errors.Is(err, warmlog.ErrBeyond) { // removed since the search
			continue
		}
		if errors.Is(err, warmlog.ErrCorrupt) {
			corrupt = err
			continue
		}
		if err != nil {
			return err
		}
		if size += len(v.Raw()); int64(size) > min(maxFoundBytes, b.maxPullBytes()) && len(records) > 0 {
			found.More = true
			break
		}
		records = append(records, v.Raw())
	}
	if len(records) == 0 && corrupt != nil {
		return corrupt
	}
	switch {
	case corrupt != nil:
		protocol.MarkIncomplete(answer, "%v", corrupt)
	case found.Unsearched && len(records) == 0:
		return protocol.Refuse(remoting.QueryNotFound, "can not find message, but %s", searchSlave)
	case found.Unsearched:
		protocol.MarkIncomplete(answer, "%s", searchSlave)
	case found.More && len(records) == 0:
		return protocol.Refuse(remoting.SystemError, "the search has ended early without a result: %s", narrowSearch)
	case found.More:
		protocol.MarkIncomplete(answer, "older messages may have the key, too: %s", narrowSearch)
	}
	slices.Reverse(records)
	answer.Body = slices.Concat(records...)
	ends := parts.Of(b.store).Ends()
	answer.Fields.Set("indexLastUpdateTimestamp", strconv.FormatInt(ends.Time, 10))
	answer.Fields.Set("indexLastUpdatePhyoffset", strconv.FormatInt(ends.Visible, 10))
	if len(answer.Body) == 0 {
		return protocol.Refuse(remoting.QueryNotFound, "can not find message, maybe time range not correct")
	}
	return nil
}
