package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// plan has the sizes and times of a run. Bytes are those of bodies.
type plan struct {
	backlog  int64         // bytes of each lagging topic that a group reads at most
	margin   int64         // further bytes of the fill, which push the backlog out of the page cache
	fillRate int           // bytes a second at most
	rate     int           // sends a second in a row
	settle   time.Duration // of sends before the first row
	lead     time.Duration // of sends before each row
	length   time.Duration // of a row at most
}

func (p plan) fillBytes(s shape) int64 { return p.backlog*int64(s.topics) + p.margin }

var fullPlan = plan{
	backlog:  400e6, // takes the volume more than 3 s
	margin:   800e6,
	fillRate: 60e6, // about half of the volume
	rate:     2000,
	settle:   5 * time.Second,
	lead:     3 * time.Second,
	length:   10 * time.Second,
}

const (
	// patience limits each wait for a broker.
	patience = 2 * time.Minute
	// maxTrial ends a run whose broker no longer answers.
	maxTrial = 30 * time.Minute

	// followingGroup reads all topics at the end of the log, during the whole run.
	followingGroup = "following"
)

// disk holds the files of a broker. Outside of tests it is a cloud volume.
type disk interface {
	Transferred() (read, written int64, err error)
	Sync() error
}

// trial is one run of a system, from its start with empty directories to its last row.
type trial struct {
	plan      plan
	driver    driver
	sites     []site // one for each broker
	writeback bool   // see [writeBack]

	client    client
	producers *producers
	followed  atomic.Int64 // messages that the group at the end of the log has received
}

// run returns a phase for each of the rows, which must have the same shape. The brokers have ended when run returns.
func (t *trial) run(ctx context.Context, rows []row) ([]phase, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, maxTrial, fmt.Errorf("the run has taken %v", maxTrial))
	defer cancel()

	// The tasks in the background never succeed. The first one that fails ends the run, with its error as the cause.
	ctx, fail := context.WithCancelCause(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer fail(nil)
	start := func(task func() error) { tasks.Go(func() { fail(task()) }) }

	for _, s := range t.sites {
		line, err := t.driver.command(ctx, s)
		if err != nil {
			return nil, err
		}
		start(func() error { return runBroker(ctx, s, line) })
		if t.writeback {
			start(func() error { return writeBack(ctx, s.data) })
		}
	}
	if err := t.connect(ctx); err != nil {
		return nil, explain(ctx, err)
	}
	defer t.client.close()
	if err := t.prepare(ctx, rows); err != nil {
		return nil, explain(ctx, err)
	}
	start(func() error {
		err := t.client.consume(ctx, followingGroup, t.producers.topics, func([]byte) { t.followed.Add(1) })
		return fmt.Errorf("follow the end of the log: %w", err)
	})
	phases, err := t.measure(ctx, rows)
	return phases, explain(ctx, err)
}

// explain replaces an error by the reason why the context has ended, such as a signal or the exit of the broker.
func explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	// A client can notice the exit of the broker before runBroker does.
	if sleep(ctx, time.Second) != nil {
		return context.Cause(ctx)
	}
	return err
}

// await repeats a check until it succeeds.
func await(ctx context.Context, check func() error) error {
	for began := time.Now(); ; {
		err := check()
		if err == nil || time.Since(began) > patience {
			return err
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

// eachSite joins the errors of all visits.
func (t *trial) eachSite(visit func(site) error) (err error) {
	for _, s := range t.sites {
		err = errors.Join(err, visit(s))
	}
	return err
}

// transferred returns the bytes that all disks have read and written so far.
func (t *trial) transferred() (read, written int64, err error) {
	err = t.eachSite(func(s site) error {
		r, w, err := s.disk.Transferred()
		read, written = read+r, written+w
		return err
	})
	return read, written, err
}

func (t *trial) connect(ctx context.Context) error {
	listens := func(s site) error {
		conn, err := net.Dial("tcp", s.address.String())
		if err != nil {
			return err
		}
		return conn.Close()
	}
	err := await(ctx, func() error { return t.eachSite(listens) })
	if err == nil {
		t.client, err = t.driver.dial(ctx, t.sites)
	}
	return err
}

// prepare creates the topics, and stops the group of each row at their first messages.
func (t *trial) prepare(ctx context.Context, rows []row) error {
	t.producers = newProducers(t.client, rows[0].shape)
	for _, topic := range t.producers.topics {
		// A broker can listen before it is ready.
		if err := await(ctx, func() error { return t.client.createTopic(ctx, topic) }); err != nil {
			return fmt.Errorf("create %s: %w", topic, err)
		}
	}
	for _, topic := range t.producers.topics {
		for queue := range queues {
			if err := t.producers.send(ctx, topic, queue); err != nil {
				return err
			}
		}
	}
	for i, r := range rows {
		if err := t.client.stopGroup(ctx, groupOfRow(i), topicNames(r.lagging)); err != nil {
			return fmt.Errorf("stop the group of row %s: %w", r, err)
		}
	}
	return nil
}

// measure fills the log, and then measures each row.
func (t *trial) measure(ctx context.Context, rows []row) (phases []phase, err error) {
	if err := t.fill(ctx, rows[0].shape); err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	for i, r := range rows {
		lead := t.plan.lead
		if i == 0 {
			lead += t.plan.settle // a JVM compiles again when the load changes
		} else if rows[i-1].lagging > 0 {
			// This group would otherwise find the backlog of the previous one in the page cache.
			if err := t.eachSite(func(s site) error { return evictFiles(s.data) }); err != nil {
				return nil, err
			}
		}
		p, err := t.measureRow(ctx, r, groupOfRow(i), lead)
		if err != nil {
			return nil, fmt.Errorf("row %s: %w", r, err)
		}
		log.Printf("row %s: %s", r, p)
		phases = append(phases, p)
	}
	return phases, nil
}

// fill sends the backlog, and waits until the disk has it. So no row pays for the writes of the fill.
func (t *trial) fill(ctx context.Context, s shape) error {
	bytes := t.plan.fillBytes(s)
	more := func(n int, _ time.Time) bool { return int64(n)*int64(s.body) < bytes }
	_, writtenBefore, err := t.transferred()
	if err != nil {
		return err
	}
	began := time.Now()
	if err := t.producers.pace(ctx, t.plan.fillRate/s.body, fillInFlight, more, func(time.Time) {}); err != nil {
		return err
	}
	if err := errors.Join(t.awaitFollower(ctx), t.eachSite(func(s site) error { return s.disk.Sync() })); err != nil {
		return err
	}
	_, written, err := t.transferred()
	log.Printf("filled %s with %d MB in %.0f s; the disks have written %d MB",
		s, bytes/1e6, time.Since(began).Seconds(), (written-writtenBefore)/1e6)
	return err
}

// awaitFollower waits until the group at the end of the log has received each acknowledged message.
func (t *trial) awaitFollower(ctx context.Context) error {
	return await(ctx, func() error {
		if got, want := t.followed.Load(), t.producers.sent.Load(); got != want {
			return fmt.Errorf("the group at the end of the log has received %d messages of %d", got, want)
		}
		return nil
	})
}

func (t *trial) measureRow(ctx context.Context, r row, group string, lead time.Duration) (p phase, err error) {
	times, err := t.producers.during(ctx, t.plan.rate, lead, func(ctx context.Context) (err error) {
		p, err = t.readBacklog(ctx, r, group)
		return err
	})
	if err != nil {
		return phase{}, err
	}
	if len(times) > 0 { // a tiny backlog can end between two sends
		p.SendP50, p.SendP99 = toMilliseconds(times[len(times)/2]), toMilliseconds(times[len(times)*99/100])
	}
	return p, t.awaitFollower(ctx)
}

// readBacklog lets the group of a row read until it has its backlog, or the time of the row is over. It returns a phase
// without the times of sends.
func (t *trial) readBacklog(ctx context.Context, r row, group string) (phase, error) {
	readBefore, _, err := t.transferred()
	if err != nil {
		return phase{}, err
	}
	began := time.Now()
	reading, stop := context.WithTimeout(ctx, t.plan.length)
	var consumer sync.WaitGroup
	var received atomic.Int64
	var failure error
	if r.lagging > 0 {
		consumer.Go(func() {
			defer stop()
			err := t.client.consume(reading, group, topicNames(r.lagging), func(body []byte) {
				if received.Add(int64(len(body))) >= t.plan.backlog*int64(r.lagging) {
					stop()
				}
			})
			if reading.Err() == nil {
				failure = err
			}
		})
	}
	<-reading.Done()

	// Take the figures first, because a client may need time to close its connection.
	elapsed, bytes := time.Since(began), received.Load()
	read, _, err := t.transferred()
	stop()
	consumer.Wait()
	p := phase{Length: toSeconds(elapsed), Backlog: toRate(bytes, elapsed), DiskReads: toRate(read-readBefore, elapsed)}
	return p, errors.Join(failure, err, ctx.Err())
}
