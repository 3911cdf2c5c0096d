package broker

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

// maxTimerValue is beyond all accepted delays and times, and does not overflow in ms.
const maxTimerValue = 1 << 50

// deliveryTime returns the time for which a message asks, in ms since 1970. It returns 0 if there is none, or if it has
// passed. Source: HookUtils.transformTimerMessage.
func (b *Broker) deliveryTime(properties []message.Property) (int64, error) {
	for _, name := range [...]string{protocol.PropDelaySeconds, protocol.PropDelayMillis, protocol.PropDeliverAt} {
		text := protocol.Property(properties, name)
		if text == "" || protocol.Property(properties, protocol.PropTimerDue) != "" {
			continue
		}
		if protocol.Property(properties, protocol.PropTimerDelete) != "" {
			return 0, protocol.Refuse(remoting.MessageIllegal,
				"property %s is not supported: recall the message by its handle", protocol.PropTimerDelete)
		}
		due, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return 0, protocol.Refuse(remoting.MessageIllegal, "property %s is %.50q, not an integer", name, text)
		}
		now := b.store.Now().UnixMilli()
		switch due = min(max(due, 0), maxTimerValue); name {
		case protocol.PropDelaySeconds:
			due = now + 1000*due
		case protocol.PropDelayMillis:
			due += now
		}
		if due <= now {
			break
		}
		return due, nil
	}
	return 0, nil
}

// sendTimer schedules the message of a send for a time in ms since 1970, and then calls answer.
func (b *Broker) sendTimer(r *remoting.Request, m *message.Message, due int64, answer func([]warmlog.Appended, error)) {
	t, owner := r.Ticket(), b.ownerOf(r)
	if t.AddMemory(len(m.Body)+propertyBytes*len(m.Properties)) != nil {
		answer(nil, remoting.ErrClosed)
		return
	}
	m.Body = bytes.Clone(m.Body) // the request is reused
	m.Properties = protocol.WithProperty(m.Properties, protocol.PropTimerDue, strconv.FormatInt(due, 10))
	started := b.runAsync(t, func() {
		stored, err := b.appendTimer(owner, m, time.UnixMilli(due))
		answer([]warmlog.Appended{stored}, err)
	})
	if !started {
		answer(nil, remoting.ErrClosed)
	}
}

// recallHandle names a timer message. Clients read the broker name from it. Source: RecallMessageHandle.
type recallHandle struct {
	topic, broker string
	due           int64 // ms since 1970
	uniqueKey     string
}

func (h recallHandle) String() string {
	return base64.URLEncoding.EncodeToString(fmt.Appendf(nil, "v1 %s %s %d %s", h.topic, h.broker, h.due, h.uniqueKey))
}

func parseRecallHandle(text string) (h recallHandle, ok bool) {
	decoded, err := base64.URLEncoding.DecodeString(text)
	parts := strings.SplitN(string(decoded), " ", 5)
	if err != nil || len(parts) < 5 || parts[0] != "v1" {
		return h, false
	}
	due, err := strconv.ParseInt(parts[3], 10, 64)
	return recallHandle{parts[1], parts[2], due, parts[4]}, err == nil
}

// recall handles RECALL_MESSAGE. Success means that the message will not be delivered. So a repeated recall succeeds
// until the delivery time, and so does that of an unknown message. Source: RecallMessageProcessor.
func (b *Broker) recall(r *remoting.Request, answer *remoting.Command) error {
	answer.Fields.Set(protocol.PropRegion, region)
	h := protocol.Header{Fields: r.Fields}
	topic := h.String("topic")
	text := h.String("recallHandle")
	if h.Err != nil {
		return h.Err
	}
	if err := b.requireMaster(); err != nil {
		return err
	}
	if _, ok := b.tables.Topic(topic); !ok {
		return protocol.Refuse(remoting.TopicNotExist, "topic %s does not exist", topic)
	}
	handle, ok := parseRecallHandle(text)
	if !ok || handle.topic != topic || handle.broker != b.o.Name {
		return protocol.Refuse(remoting.IllegalOperation, "field recallHandle has no handle of topic %s at broker %s",
			topic, b.o.Name)
	}
	cancelled, err := b.cancelTimers(handle)
	if err != nil {
		return err
	}
	if !cancelled && handle.due <= b.store.Now().UnixMilli() {
		return protocol.Refuse(remoting.IllegalOperation, "the delivery time of message %s has passed",
			handle.uniqueKey)
	}
	answer.Fields.Set("msgId", handle.uniqueKey)
	return nil
}

// cancelTimers cancels the waiting messages of a handle.
func (b *Broker) cancelTimers(h recallHandle) (cancelled bool, err error) {
	// The search misses messages above the high watermark, and those that a starting master has yet to copy.
	if err := b.journal.Commit(b.ctx, work.Class{}, func(*journal.State) error { return nil }); err != nil {
		return false, err
	}
	if err := b.awaitImport(); err != nil {
		return false, err
	}
	query := warmlog.KeyQuery{Topic: warmlog.JournalTopic, Key: h.uniqueKey, Max: protocol.MaxSameKey}
	found, err := b.store.FindByKey(b.ctx, query)
	if err != nil {
		return false, err
	}
	for _, offset := range found.Offsets {
		v, _, err := b.store.Record(offset, nil)
		if err != nil {
			return false, err
		}
		due := protocol.IntProperty(&v, protocol.PropTimerDue)
		if string(v.Property(journal.PropTopic)) != h.topic ||
			h.due != due && h.due != due+1 || // RocketMQ's handles of imported messages have the latter
			string(v.UniqueKey()) != h.uniqueKey {
			continue
		}
		if err := b.scheduler.Cancel(b.ctx, schedule.ID(protocol.IntProperty(&v, journal.PropSource))); err == nil {
			cancelled = true
		} else if !errors.Is(err, schedule.ErrNotWaiting) {
			return false, err
		}
	}
	if found.More && !cancelled {
		return false, protocol.Refuse(remoting.IllegalOperation, "more than %d timer messages have the key %s",
			protocol.MaxSameKey, h.uniqueKey)
	}
	return cancelled, nil
}
