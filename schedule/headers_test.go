package schedule_test

import (
	"errors"
	"reflect"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

var someHeaders = []message.Header{
	{Name: "REAL_TOPIC", Value: []byte("other")}, {Name: "DELAY", Value: []byte{0, 1, 2, 0xff}}, {Name: "DELAY"},
}

func TestHeadersWaitWithTheirMessages(t *testing.T) {
	n := start(t, smallLog).openLevel(10, schedule.Options{})
	id, err := n.At(ctx, &message.Message{Topic: "out", Body: []byte("a"), Headers: someHeaders}, second(10))
	must(t, err)
	delayed := &message.Message{Topic: "out", Body: []byte("a"), Headers: someHeaders,
		Properties: []message.Property{{Name: message.PropDelay, Value: "1"}}}
	n.Delay(delayed)
	_, err = n.store.Append(ctx, delayed)
	must(t, err)
	n.evict() // both are copied

	waiting, err := n.Message(ctx, id)
	must(t, err)
	if !reflect.DeepEqual(waiting.Headers, someHeaders) {
		t.Errorf("the timer has the headers %q", waiting.Headers)
	}
	n.expect(11, 0, "a", "a")
	for v, err := range n.store.Messages(ctx, "out", 0, 0) {
		must(t, err)
		if got := v.CloneHeaders(); !reflect.DeepEqual(got, someHeaders) {
			t.Errorf("message %d has the headers %q", v.QueueOffset(), got)
		}
	}
}

func TestHeadersCountForTheSizeOfATimer(t *testing.T) {
	n := start(t, warmlog.Options{})
	m := &message.Message{Topic: "out", Body: make([]byte, n.store.SegmentSize()-10_000)}
	_, err := n.At(ctx, m, second(10))
	must(t, err)
	m.Headers = []message.Header{{Name: "large", Value: make([]byte, 7000)}}
	if _, err = n.At(ctx, m, second(10)); !errors.Is(err, warmlog.ErrInvalid) {
		t.Errorf("a timer that leaves no room for its copy: %v", err)
	}
}
