package endtoend

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/message"
)

// relay is a broker with one queue that passes each message to its consumer. The tenth send goes through fault, which
// gets the function that delivers a message.
type relay struct {
	records chan []byte
	sent    atomic.Int64
	fault   func(ctx context.Context, m *message.Message, deliver func()) error
}

func (r *relay) End(context.Context, int32) (int64, error) { return 0, nil }

func (r *relay) SendAs(ctx context.Context, _ int, m *message.Message) error {
	deliver := func() {
		select {
		case r.records <- message.AppendRecord(nil, m, netip.AddrPort{}, false):
		case <-ctx.Done():
		}
	}
	if r.sent.Add(1) == 10 && r.fault != nil {
		return r.fault(ctx, m, deliver)
	}
	deliver()
	return nil
}

func (r *relay) Consume(ctx context.Context, _ string, _ int32, _ int64, use func(*message.View)) error {
	for {
		select {
		case raw := <-r.records:
			record, err := message.Decode(raw)
			if err != nil {
				return err
			}
			use(&record)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// run sends for 100 ms by the clock of a bubble, after a lead-in of 50 ms. The broker uses half of a processor.
func (r *relay) run(t *testing.T) (s sample, err error) {
	synctest.Test(t, func(t *testing.T) {
		r.records = make(chan []byte)
		began := time.Now()
		tr := traffic{
			load: load{queues: 1, rate: 1000}, broker: r, producers: newProducers()[:4], patience: time.Second,
			processorTime: func() time.Duration { return time.Since(began) / 2 },
		}
		s, err = tr.run(t.Context(), 49500*time.Microsecond, 100*time.Millisecond)
	})
	return s, err
}

func TestFiguresAreThoseOfThePhase(t *testing.T) {
	s, err := new(relay).run(t)
	if err != nil || s.messages != 100 || s.cost() != 500 || len(s.sends) != 100 || len(s.deliveries) != 100 {
		t.Errorf("%d messages at %v µs, %d timed sends, %d timed deliveries: %v",
			s.messages, s.cost(), len(s.sends), len(s.deliveries), err)
	}
}

func TestLateMessagesCountForThePhaseInWhichTheyWereDue(t *testing.T) {
	got := latencies([][]arrival{{{due: 9, at: 11}, {due: 10, at: 13}}, {{due: 19, at: 99}, {due: 20, at: 21}}}, 10, 20)
	if want := []time.Duration{3, 80}; !slices.Equal(got, want) {
		t.Errorf("latencies %v, want %v", got, want)
	}
}

func TestFaultsOfTheBrokerFailTheRun(t *testing.T) {
	for want, fault := range map[string]func(context.Context, *message.Message, func()) error{
		"send to queue 0: busy": func(context.Context, *message.Message, func()) error { return errors.New("busy") },
		"1 sends have no answer": func(ctx context.Context, _ *message.Message, _ func()) error {
			<-ctx.Done()
			return ctx.Err()
		},
		"messages are not delivered": func(context.Context, *message.Message, func()) error { return nil },
		"delivered messages are not the": func(_ context.Context, m *message.Message, deliver func()) error {
			clear(m.Body[8:]) // a second copy of the first message
			deliver()
			return nil
		},
	} {
		if _, err := (&relay{fault: fault}).run(t); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}
