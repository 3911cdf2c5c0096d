package endtoend

import (
	"context"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// server is a contender's master for one row, with its slave. It is suspended between its turns.
type server struct {
	name, address string
	processes     processes
	load          load
	producers     []*backlog.Producer // they outlast a turn, so that keys do not repeat
}

// startServer starts the brokers of a row, creates the topic, and warms them up.
func startServer(b *testing.B, c Contender, r row) *server {
	if c.storesNothing {
		r.sendsOnly, r.pair = true, false
	}
	confs := r.confs(b)
	s := &server{name: c.Name, address: confs[0].address.String(), load: r.load, producers: newProducers()}
	for _, conf := range confs {
		s.processes = append(s.processes, c.Start(b, conf))
		testproc.AwaitListener(b, conf.address.String())
	}
	b.Cleanup(func() { s.processes.resume(b) }) // a suspended process would not see the end of its input
	remote := backlog.Dial(b, s.address, 0)
	defer remote.Close()
	waitfor.Success(b, c.Name+" creates the topic", func() error { return remote.CreateTopic(b.Context(), r.queues) })
	if c.WarmUp > 0 && !testing.Short() {
		s.warmUp(b, c)
	}
	s.processes.suspend(b)
	return s
}

// maxWarmUp is three times what a new JVM needs on two cores.
const maxWarmUp = 6 * time.Minute

// warmUp sends as many messages as the brokers accept, until they are warm.
func (s *server) warmUp(t testing.TB, c Contender) {
	unpaced := s.load
	unpaced.rate = 0
	for began := time.Now(); time.Since(began) < maxWarmUp; {
		s.turn(t, unpaced, c.WarmUp, 0)
		s.processes.resume(t)
		if c.IsWarm == nil || c.IsWarm(t) {
			return
		}
	}
	t.Fatalf("%s is not warm after %v", s.name, maxWarmUp)
}

// turn resumes the brokers, measures them after a lead-in, and suspends them again.
func (s *server) turn(t testing.TB, l load, leadIn, length time.Duration) sample {
	s.processes.resume(t)
	defer s.processes.suspend(t)
	remote := backlog.Dial(t, s.address, sendConns)
	defer remote.Close()
	if len(s.processes) > 1 {
		s.awaitSlave(t, remote)
	}
	tr := traffic{
		load: l, broker: remote, producers: s.producers, patience: 30 * time.Second,
		processorTime: func() time.Duration { return s.processes.processorTime(t) },
	}
	measured, err := tr.run(t.Context(), leadIn, length)
	if err != nil {
		t.Fatalf("%s: %v", s.name, err)
	}
	return measured
}

// awaitSlave waits until the master has acknowledged all sends for a while. One send would not do: after a suspension,
// master and slave may find that their connection has timed out, and connect again.
func (s *server) awaitSlave(t testing.TB, remote *backlog.Remote) {
	const steady = 200 * time.Millisecond
	producer := backlog.NewProducer(backlog.Shape{Queues: 1, Body: bodyBytes}, true, 1<<10, inFlight)
	waitfor.Success(t, "the slave of "+s.name+" acknowledges sends", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var first time.Time
		for first.IsZero() || time.Since(first) < steady {
			if err := remote.Send(ctx, producer.Next()); err != nil {
				return err
			}
			if first.IsZero() {
				first = time.Now()
			}
		}
		return nil
	})
}
