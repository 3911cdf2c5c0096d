package upgrade_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/tests/upgrade/internal/clusterproc"
)

// clients use each node of a cluster: they append jobs, set keys, and run workers. Calls wait through a fail-over, so
// none may fail.
type clients struct {
	t     *testing.T
	stops map[*peer]func()

	mu     sync.Mutex
	jobs   map[int64]string  // the acknowledged bodies, by their offsets
	values map[string]string // the last job of each node, by its name
	rounds map[*peer]int
	err    error
}

func newClients(t *testing.T) *clients {
	return &clients{
		t: t, stops: map[*peer]func(){}, jobs: map[int64]string{}, values: map[string]string{}, rounds: map[*peer]int{},
	}
}

// begin starts the client and the workers of a node.
func (c *clients) begin(p *peer) {
	ask[none](p, "Work", none{})
	stop, stopped := make(chan none), make(chan none)
	go func() {
		defer close(stopped)
		for {
			if err := c.round(p); err != nil {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.err = errors.Join(c.err, fmt.Errorf("the client at %s of %s: %w", p.config.Name, p.release, err))
				return
			}
			select {
			case <-stop:
				return
			case <-time.After(10 * pause):
			}
		}
	}()
	c.stops[p] = func() {
		close(stop)
		waitfor.Receive(c.t, "the end of the client at "+p.config.Name, stopped)
	}
}

// round appends a job, and sets the key of the node to its body.
func (c *clients) round(p *peer) error {
	c.mu.Lock()
	body := fmt.Sprint(p.config.Name, c.rounds[p])
	c.mu.Unlock()
	var offset int64
	job := clusterproc.Message{Topic: clusterproc.Jobs, Body: body}
	if err := p.client.Call("Service.Append", job, &offset); err != nil {
		return fmt.Errorf("append %s: %w", body, err)
	}
	var read string
	err := p.client.Call("Service.Set", clusterproc.Entry{Key: p.config.Name, Value: body}, &read)
	if err != nil || read != body {
		return fmt.Errorf("set %s, and read %q: %w", body, read, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if other, isTaken := c.jobs[offset]; isTaken {
		return fmt.Errorf("%s and %s have the offset %d", other, body, offset)
	}
	c.jobs[offset], c.values[p.config.Name] = body, body
	c.rounds[p]++
	return nil
}

// end stops the client of a node after its present round.
func (c *clients) end(p *peer) {
	c.stops[p]()
	delete(c.stops, p)
}

// advance waits until each running client has made further rounds.
func (c *clients) advance() {
	c.t.Helper()
	c.mu.Lock()
	before := maps.Clone(c.rounds)
	c.mu.Unlock()
	for p := range c.stops {
		waitfor.AtLeast(c.t, "the rounds at "+p.config.Name, before[p]+5, func() int {
			c.mu.Lock()
			defer c.mu.Unlock()
			storetest.Must(c.t, c.err)
			return c.rounds[p]
		})
	}
}

// finish stops all clients. It checks that each node has each job at its offset, one result of it, and the last values.
func (c *clients) finish(all []*peer) {
	c.t.Helper()
	for _, p := range all {
		c.end(p)
	}
	storetest.Must(c.t, c.err)
	var jobs []string
	for offset := range int64(len(c.jobs)) {
		jobs = append(jobs, c.jobs[offset])
	}
	for _, p := range all {
		if got := ask[[]string](p, "Bodies", clusterproc.Jobs); !slices.Equal(got, jobs) {
			c.t.Fatalf("%s has the jobs %q, want %q", p.config.Name, got, jobs)
		}
		if got := ask[map[string]string](p, "Table", none{}); !maps.Equal(got, c.values) {
			c.t.Errorf("%s has the values %v, want %v", p.config.Name, got, c.values)
		}
		p.awaitBodies(clusterproc.Done, jobs...)
	}
}

func TestClusterIsUpgradedNodeByNode(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]int{"pair": 2, "three": 3, "five": 5}, func(t *testing.T, size int) {
		if size > 3 {
			long.Strict(t)
		}
		today.program(t, clusterProgram) // so that the clients do not run during the build
		var dirs []string
		for range size {
			dirs = append(dirs, t.TempDir())
		}
		all, c := newPeers(t, dirs...), newClients(t)
		for _, p := range all {
			p.start(lastRelease)
		}
		for _, p := range all {
			p.awaitReadiness()
			c.begin(p)
		}
		for old := slices.Clone(all); len(old) > 0; {
			c.advance()
			// The slaves come first, so an old master leads both releases. It then hands over, and follows a new one.
			i := max(0, slices.IndexFunc(old, func(p *peer) bool { return !p.isMaster() }))
			p := old[i]
			if old = slices.Delete(old, i, i+1); len(old) == 0 {
				p.stepDown()
				c.advance()
			}
			c.end(p)
			p.close()
			if size > 2 { // the calls at the other node of a pair wait
				c.advance()
			}
			p.start(today)
			c.begin(p)
			p.awaitReadiness()
		}
		c.advance()
		c.finish(all)
	})
}

// stepDown waits until the node is a slave.
func (p *peer) stepDown() {
	p.t.Helper()
	_ = waitfor.State(p.t, "the hand-over of "+p.config.Name, func() (error, bool) {
		if !p.isMaster() {
			return nil, true
		}
		_, err := tryAsking[none](p, "HandOver", none{})
		return err, false
	})
}
