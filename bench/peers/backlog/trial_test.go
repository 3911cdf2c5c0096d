package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/testproc"
)

func TestMain(m *testing.M) {
	becomeChild()
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// plainDisk stands for the disk of the temporary directory.
type plainDisk struct{}

func (plainDisk) Transferred() (read, written int64, err error) { return 0, 0, nil }
func (plainDisk) Sync() error                                   { return nil }

// tinyTrial needs no root: its broker has neither a volume nor a memory limit.
func tinyTrial(t *testing.T, d driver, p programs) *trial {
	sites, voters := make([]site, d.nodes), make([]string, d.nodes)
	for i := range sites {
		home := t.TempDir()
		voters[i] = testport.Address(t)
		sites[i] = site{
			programs: p, home: home, data: filepath.Join(home, "data"), disk: plainDisk{},
			address: netip.MustParseAddrPort(testport.RocketMQAddress(t)),
			index:   i, voters: voters, probes: testport.Address(t),
		}
	}
	return &trial{
		plan:   plan{backlog: 256 << 10, margin: 1 << 20, fillRate: 50e6, rate: 1000, length: time.Minute},
		driver: d,
		sites:  sites,
	}
}

// observedClient records what the groups of rows do.
type observedClient struct {
	client
	events   []string
	received []int64 // bytes, for each group that has returned
}

func (c *observedClient) stopGroup(ctx context.Context, group string, topics []string) error {
	c.events = append(c.events, fmt.Sprint(group, " stops at ", topics))
	return c.client.stopGroup(ctx, group, topics)
}

func (c *observedClient) consume(ctx context.Context, group string, topics []string, use func([]byte)) error {
	if group == followingGroup {
		return c.client.consume(ctx, group, topics, use)
	}
	var bytes atomic.Int64
	err := c.client.consume(ctx, group, topics, func(body []byte) {
		bytes.Add(int64(len(body)))
		use(body)
	})
	c.events = append(c.events, fmt.Sprint(group, " reads ", topics))
	c.received = append(c.received, bytes.Load())
	return err
}

func TestTinyRunDeliversEachBacklogToItsOwnGroup(t *testing.T) {
	long.Slow(t)
	for _, s := range []system{warmlog, warmlog3, jetStream} {
		t.Run(string(s), func(t *testing.T) {
			t.Parallel()
			var built programs
			if s != jetStream {
				built.Warmlog = testproc.Build(t, testproc.Tool)
			}
			var observed observedClient
			d := s.driver()
			d.dial = func(ctx context.Context, sites []site) (c client, err error) {
				observed.client, err = s.driver().dial(ctx, sites)
				return &observed, err
			}
			run, log := tinyTrial(t, d, built), shape{topics: 2, body: 1024}
			run.writeback = !d.syncs
			phases, err := run.run(t.Context(), []row{{log, 1}, {log, 2}})
			must(t, err)

			want := []string{
				"stopped-1 stops at [topic-0]", "stopped-2 stops at [topic-0 topic-1]",
				"stopped-1 reads [topic-0]", "stopped-2 reads [topic-0 topic-1]",
			}
			if !slices.Equal(observed.events, want) || len(phases) != 2 {
				t.Fatalf("got %d phases after %q, want 2 after %q", len(phases), observed.events, want)
			}
			for i, p := range phases {
				backlog := run.plan.backlog * int64(i+1)
				if observed.received[i] < backlog || p.Backlog <= 0 || p.Length >= toSeconds(run.plan.length) {
					t.Errorf("row %d has received %d bytes of %d: %s", i, observed.received[i], backlog, p)
				}
			}
		})
	}
}

func TestExitOfTheBrokerEndsTheRunWithItsOutput(t *testing.T) {
	d := warmlog.driver()
	d.command = func(context.Context, site) ([]string, error) {
		return []string{"sh", "-c", "echo out of memory; exit 3"}, nil
	}
	_, err := tinyTrial(t, d, programs{}).run(t.Context(), []row{oneOfTen})
	if err == nil || !strings.Contains(err.Error(), "exit status 3\nout of memory") {
		t.Errorf("got %v, want the exit status and the output", err)
	}
}

func TestPullGoesToTheSuggestedBroker(t *testing.T) {
	for id, want := range map[string]int{"0": 0, "1": 0, "2": 1, "3": 2, "4": 0, "": 0} {
		if got := suggestedBroker(request(0, "suggestWhichBrokerId", id), 3); got != want {
			t.Errorf("the id %q leads to broker %d, want %d", id, got, want)
		}
	}
}

// stalledClient answers no send before a time, once that is set.
type stalledClient struct {
	client
	until atomic.Pointer[time.Time]
}

func (c *stalledClient) send(context.Context, string, int, []byte) error {
	if until := c.until.Load(); until != nil {
		time.Sleep(time.Until(*until))
	}
	return nil
}

// A benchmark that counted only the answers during the work, or only the sends in flight, would hide this stall.
func TestStallCountsForEachSendThatWasDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := stalledClient{}
		const rate = 1000
		times, err := newProducers(&c, oneOfTen.shape).during(t.Context(), rate, time.Second+time.Microsecond,
			func(ctx context.Context) error {
				c.until.Store(new(time.Now().Add(3 * time.Second)))
				return sleep(ctx, time.Second)
			})
		must(t, err)
		if len(times) != rate || times[0] < 2*time.Second || times[rate-1] > 3*time.Second {
			t.Errorf("got %d times, want %d between 2 and 3 s: %v", len(times), rate, times)
		}
	})
}
