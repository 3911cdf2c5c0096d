package schedule_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// The copies of waiting messages take more than MaxBytes here. They do not push newer messages out of the log.
func TestCopiesDoNotCountForMaxBytes(t *testing.T) {
	const maxBytes, timers = 256 << 10, 300
	n := start(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: maxBytes}})
	body := strings.Repeat("x", 1000)
	for range timers {
		n.at(5, body)
	}
	for round := range 100 {
		n.fill(2)
		n.retain()
		if round == 50 {
			n.restart()
		}
		low, end, err := n.store.QueueBounds(ctx, "filler", 0)
		must(t, err)
		if kept := (end - low) * 15 << 10; low > 0 && kept < maxBytes*3/4 {
			t.Fatalf("round %d: only the newest %d bytes of messages are left", round, kept)
		}
		if stats := n.store.Stats(); stats.Written-stats.Min > maxBytes+4*timers*1300 {
			t.Fatalf("round %d: the log has %d bytes", round, stats.Written-stats.Min)
		}
	}
	n.seconds.Store(5)
	n.Wake()
	if delivered, err := n.store.QueueEnd(ctx, "out", 0); delivered != timers {
		t.Errorf("%d of %d messages are delivered: %v", delivered, timers, err)
	}
}

func TestAppendsToTheJournalAreRefused(t *testing.T) {
	n := start(t, warmlog.Options{})
	n.at(5, "late")
	m := &message.Message{Topic: warmlog.JournalTopic, Body: make([]byte, 32)}
	_, err := n.store.Append(ctx, m)
	is(t, err, warmlog.ErrInvalid)
	_, err = n.store.Put(ctx, warmlog.PutOptions{Durability: warmlog.Written}, &message.Message{Topic: "other"}, m)
	is(t, err, warmlog.ErrInvalid)
	parts.Of(n.store).AppendAsync(m, false, func(_ parts.Appended, refusal error) { err = refusal })
	is(t, err, warmlog.ErrInvalid)
	n.restart()
	n.expect(5, 0, "late")
}

func TestDelayedMessageIsRefusedOrDelivered(t *testing.T) {
	n := start(t, warmlog.Options{})
	var accepted int64
	for size := n.store.SegmentSize(); accepted == 0; size -= 16 {
		m := &message.Message{Topic: "out", Body: make([]byte, size)}
		m.Properties = []message.Property{{Name: message.PropDelay, Value: "1"}}
		n.Delay(m)
		_, err := n.store.Append(ctx, m)
		if err == nil {
			accepted++
		} else {
			is(t, err, warmlog.ErrInvalid)
		}
	}
	n.seconds.Store(1)
	n.Wake()
	if delivered, _ := n.store.QueueEnd(ctx, "out", 0); delivered != accepted {
		t.Error("the largest accepted message is not delivered:", n.store.Health())
	}
}
