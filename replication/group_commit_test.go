package replication_test

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// These tests count frames, each of which is one write to a connection. Their times are simulated.

const (
	callers = 64
	// shortLink is the latency of a link on one machine, in each direction.
	shortLink = 50 * time.Microsecond
	// maxHold is the longest time for which records wait for an acknowledgement that is on time.
	maxHold = 250 * time.Microsecond
)

// startLinked returns a group whose master has links with a latency, and has measured them.
func startLinked(t *testing.T, o groupOptions, oneWay time.Duration) (g *group, master, slave *machine) {
	t.Helper()
	g = startGroup(t, o)
	master, slave = g.members[0], g.members[1]
	master.setPaths(memnet.Fault{Delay: oneWay - latency}, g.except(master)...)
	time.Sleep(moment)
	g.confirm(1)
	time.Sleep(4 * oneWay)
	return g, master, slave
}

// countFrames returns the frames that a master and a slave send each other during some work.
func countFrames(master, slave *machine, work func()) (down, up int) {
	network := master.g.network
	down, up = network.Writes(master.ip, slave.ip), network.Writes(slave.ip, master.ip)
	waitfor.Return(master.g.t, "the appends", work)
	return network.Writes(master.ip, slave.ip) - down, network.Writes(slave.ip, master.ip) - up
}

// arrive begins n calls with a pause after each, whatever the earlier ones do. It returns the time of the slowest.
func arrive(t *testing.T, n int, pause func() time.Duration, call func() error) (slowest time.Duration) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	for range n {
		calls.Go(func() {
			began := time.Now()
			if err := call(); err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			slowest = max(slowest, time.Since(began))
		})
		time.Sleep(pause())
	}
	calls.Wait()
	return slowest
}

func every(d time.Duration) func() time.Duration { return func() time.Duration { return d } }

func TestLoneAppendTakesOneExchange(t *testing.T) {
	t.Parallel()
	for _, oneWay := range []time.Duration{shortLink, 25 * time.Millisecond} {
		t.Run(oneWay.String(), inBubble(func(t *testing.T) {
			_, master, slave := startLinked(t, groupOptions{size: 2, acks: 1, deadAfter: time.Hour}, oneWay)
			down, up := countFrames(master, slave, func() {
				began := time.Now()
				if err := master.send(1024); err != nil || time.Since(began) != 2*oneWay {
					t.Errorf("the append has taken %v: %v", time.Since(began), err)
				}
				log, end := parts.Of(slave.store), parts.Of(master.store).Ends().Written
				err := log.Await(t.Context(), func() bool { return log.Ends().Visible == end })
				if err != nil || time.Since(began) != 3*oneWay {
					t.Errorf("the slave shows the message after %v: %v", time.Since(began), err)
				}
			})
			if down != 2 || up != 1 {
				t.Errorf("%d frames and %d acknowledgements, want the record, the high watermark and 1", down, up)
			}
		}))
	}
}

// 20 appends arrive during each exchange.
func TestAppendsOfOneExchangeShareTheNext(t *testing.T) {
	t.Parallel()
	const appends, exchanges = 1000, 50
	for name, o := range map[string]groupOptions{
		"one slave":  {size: 2, acks: 1},
		"two slaves": {size: 3, acks: 1},
		"lease":      {size: 3, acks: 1, ttl: defaultTTL},
		"no acks":    {size: 2},
	} {
		for way, appendOne := range confirmedWays {
			t.Run(name+"/"+way, inBubble(func(t *testing.T) {
				g, master, slave := startLinked(t, o, shortLink)
				var slowest time.Duration
				down, up := countFrames(master, slave, func() {
					slowest = arrive(t, appends, every(2*shortLink*exchanges/appends), func() error {
						return appendOne(t, master.store, anyMessage()).err
					})
				})
				// The high watermark travels alone if the other slave moves it.
				if down > 2*exchanges || up > 2*exchanges {
					t.Errorf("%d frames and %d acknowledgements in %d exchanges", down, up, exchanges)
				}
				if slowest > 4*shortLink {
					t.Errorf("an append has taken %v, and an exchange takes %v", slowest, 2*shortLink)
				}
				g.converge(g.members...)
			}))
		}
	}
}

// Callers that append again as soon as they have an answer stay in one group, also if they began at different times.
func TestWritersStayInOneGroup(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const rounds = 100
		g, master, slave := startLinked(t, groupOptions{size: 2, acks: 1}, shortLink)
		down, up := countFrames(master, slave, func() {
			arrive(t, callers, every(time.Microsecond), func() (err error) {
				for i := 0; i < rounds && err == nil; i++ {
					err = master.send(100)
				}
				return err
			})
		})
		// The last caller of a round can miss its group. Without gathering, each round has two groups.
		if down > rounds*3/2 || up > rounds*3/2 {
			t.Errorf("%d frames and %d acknowledgements for %d appends of each caller", down, up, rounds)
		}
		g.converge(g.members...)
	})
}

func TestLongLinkHasManyGroupsInFlight(t *testing.T) {
	t.Parallel()
	for _, oneWay := range []time.Duration{time.Millisecond, 25 * time.Millisecond} {
		t.Run(oneWay.String(), inBubble(func(t *testing.T) {
			const appends = 4000
			g, master, slave := startLinked(t, groupOptions{size: 2, acks: 1}, oneWay)
			rng := rand.New(rand.NewPCG(1, 2))
			pause := func() time.Duration { return time.Duration(rng.Int64N(int64(100 * time.Microsecond))) }
			var slowest time.Duration
			down, _ := countFrames(master, slave, func() {
				slowest = arrive(t, appends, pause, func() error { return master.send(10) })
			})
			if slowest > 2*oneWay+maxHold {
				t.Errorf("an append has taken %v, and an exchange takes %v", slowest, 2*oneWay)
			}
			if down > appends*3/2 { // each record and each high watermark alone would be twice as many
				t.Errorf("%d frames for %d appends", down, appends)
			}
			g.converge(g.members...)
		}))
	}
}

func TestGroupsFollowALinkThatBecomesLong(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const oneWay = 25 * time.Millisecond
		_, master, slave := startLinked(t, groupOptions{size: 2, acks: 1}, shortLink)
		master.setPaths(memnet.Fault{Delay: oneWay - latency}, slave)
		must(t, master.send(10))
		slowest := arrive(t, 200, every(time.Millisecond), func() error { return master.send(10) })
		if slowest > 2*oneWay+maxHold {
			t.Errorf("an append has taken %v, and an exchange takes %v", slowest, 2*oneWay)
		}
	})
}

// The acknowledgement of a Flushed slave waits for its disk. Later records must be there when its next sync begins.
func TestFlushedSlaveGetsRecordsDuringItsSync(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, master, slave := startLinked(t, groupOptions{size: 2, acks: 1, durability: warmlog.Flushed}, shortLink)
		resume := slave.stallSyncs()
		var appends sync.WaitGroup
		for range 3 {
			appends.Go(func() {
				if err := master.send(10); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(moment)
		}
		if has, want := parts.Of(slave.store).Ends().Written, parts.Of(master.store).Ends().Written; has != want {
			t.Errorf("the slave has the log up to %d of %d", has, want)
		}
		resume()
		waitfor.Return(t, "the appends", appends.Wait)
	})
}

// Each of these appends waits for the same timer, and the records of most of them wait at the master.
func TestEachAppendHasItsOwnTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g, master, slave := startLinked(t, groupOptions{size: 2, acks: 1, deadAfter: time.Hour}, shortLink)
		master.cut(slave)
		arrive(t, callers, every(100*time.Millisecond), func() error {
			began := time.Now()
			err := master.send(10)
			if !errors.Is(err, replication.ErrNotHeld) || time.Since(began) != defaultAckTimeout {
				t.Errorf("the result after %v: %v", time.Since(began), err)
			}
			return nil
		})
		master.connect()
		g.converge(g.members...)
	})
}

// Each fault happens while one group is in flight and the next one waits at the master.
func TestGroupsKeepConfirmedMessagesThroughFaults(t *testing.T) {
	t.Parallel()
	replace := func(master *machine, fault func()) {
		fault()
		slave := master.g.members[1]
		if master.g.ttl == 0 {
			must(master.g.t, slave.promote(false))
		}
		master.g.await("a new master", func() bool { return accepting(master.g.except(master)...) != nil })
		master.start()
	}
	for name, fault := range map[string]func(master, slave *machine){
		"kill":      func(master, _ *machine) { replace(master, master.kill) },
		"power cut": func(master, _ *machine) { replace(master, master.cutPower) },
		"restart of the slave": func(_, slave *machine) {
			slave.kill()
			slave.start()
		},
		"lost acknowledgements": func(master, slave *machine) {
			slave.setPath(master, memnet.Fault{Cut: memnet.Silent})
			time.Sleep(2 * defaultDeadAfter)
			slave.connect()
		},
		"full slave": func(_, slave *machine) {
			slave.fillDisk()
			time.Sleep(2 * defaultDeadAfter)
			slave.freeDisk()
		},
		"deleted topic": func(master, _ *machine) {
			_, err := master.store.Append(master.g.t.Context(), &message.Message{Topic: "doomed"})
			must(master.g.t, errors.Join(err, master.store.DeleteTopic(master.g.t.Context(), "doomed")))
		},
	} {
		for mode, ttl := range bothModes {
			t.Run(name+"/"+mode, inBubble(func(t *testing.T) {
				o := groupOptions{size: 3, acks: 1, ttl: ttl}
				g, master, slave := startLinked(t, o, shortLink)
				var load sync.WaitGroup
				load.Go(func() {
					arrive(t, callers, every(7*time.Microsecond), func() error {
						for i := 0; i < 20 && master.send(1024) == nil; i++ { // the ledger has the results
						}
						return nil
					})
				})
				time.Sleep(21 * shortLink)
				before := len(g.ledger.receipts())
				fault(master, slave)
				waitfor.Return(t, "the callers", load.Wait)
				if before < 2*callers || before > 15*callers {
					t.Errorf("the fault came after %d messages, not in the middle of the load", before)
				}
				g.confirm(1)
				wantDeletionsOf(g.converge(g.members...), slave)
			}))
		}
	}
}
