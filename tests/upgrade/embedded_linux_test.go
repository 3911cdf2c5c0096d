package upgrade_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// member is an embedded node that the programs of different releases run in turn.
type member struct {
	*nodeproc.Process
	t      *testing.T
	config nodeproc.Config
	flags  []string
}

// newMembers returns nodes whose appends wait for a slave.
func newMembers(t *testing.T, count int) (all []*member) {
	for range count {
		c := embeddedConfig(t)
		c.Listen, c.Acks = testport.Address(t), 1
		all = append(all, &member{t: t, config: c})
	}
	return all
}

// start closes the node if it runs, and starts the program of a release.
func (m *member) start(r release, flags ...string) {
	m.t.Helper()
	m.close()
	m.Process = r.embed(m.t, m.config, slices.Concat(m.flags, flags)...)
}

func (m *member) close() {
	if m.Process != nil {
		m.Close()
	}
	m.Process = nil
}

// awaitQueue waits until queue 0 of a topic begins and ends at some offsets.
func (m *member) awaitQueue(topic string, first, end int64) {
	m.t.Helper()
	waitfor.Equal(m.t, topic+" at "+m.config.Listen, fmt.Sprint(first, end, nil), func() string {
		read, err := m.Read(topic, 0)
		return fmt.Sprint(read.First, read.End(), err)
	})
}

// fillSegments appends messages of which each fills a segment.
func (m *member) fillSegments(topic string, count int) {
	m.t.Helper()
	for range count {
		storetest.Must(m.t, m.Append(nodeproc.Message{Topic: topic, Body: strings.Repeat("x", 40<<10)}))
	}
}

// awaitRetention waits until the log has lost its first segments.
func (m *member) awaitRetention(segments int64) {
	m.t.Helper()
	waitfor.AtLeast(m.t, "retention at "+m.config.Listen, segments*segmentSize, func() int64 {
		start, err := m.LogStart()
		storetest.Must(m.t, err)
		return start
	})
}

// traffic is a producer that appends at whichever embedded node accepts its messages.
type traffic struct {
	t    *testing.T
	stop func()

	mu       sync.Mutex
	nodes    []*nodeproc.Process
	acked    map[int64]string // bodies by their offsets
	lastFail string
}

func startTraffic(t *testing.T) *traffic {
	l := &traffic{t: t, acked: map[int64]string{}}
	ctx, cancel := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	producer.Go(func() {
		for i, at := 0, 0; ctx.Err() == nil; i++ {
			if !l.put(at, fmt.Sprint(i)) {
				at++
			}
			time.Sleep(pause)
		}
	})
	l.stop = func() {
		cancel()
		producer.Wait()
	}
	t.Cleanup(l.stop)
	return l
}

// put reports whether a node has acknowledged a message.
func (l *traffic) put(at int, body string) bool {
	l.mu.Lock()
	nodes := l.nodes
	l.mu.Unlock()
	if len(nodes) == 0 {
		return false
	}
	answer, err := nodes[at%len(nodes)].Put(nodeproc.Put{Messages: []nodeproc.Message{{Topic: loadTopic, Body: body}}})
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil || answer.Error != "" {
		l.lastFail = fmt.Sprint(err, answer.Error)
		return false
	}
	if other, isTaken := l.acked[answer.Offsets[0]]; isTaken {
		l.t.Errorf("the messages %s and %s have the offset %d", other, body, answer.Offsets[0])
	}
	l.acked[answer.Offsets[0]] = body
	return true
}

// advance waits until more messages are acknowledged, and each node has all of them at their offsets.
func (l *traffic) advance(members ...*member) {
	l.t.Helper()
	l.mu.Lock()
	l.nodes = nil
	for _, m := range members {
		l.nodes = append(l.nodes, m.Process)
	}
	goal := len(l.acked) + 30
	l.mu.Unlock()
	var acked map[int64]string
	waitfor.State(l.t, fmt.Sprint(goal, " acknowledgements"), func() (string, bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		acked = maps.Clone(l.acked)
		return fmt.Sprintf("%d; the last failure: %s", len(acked), l.lastFail), len(acked) >= goal
	})
	for _, m := range members {
		waitfor.State(l.t, "the messages at "+m.config.Listen, func() (string, bool) {
			read, err := m.Read(loadTopic, 0)
			for offset, body := range acked {
				if read.First != 0 || offset >= read.End() || read.Bodies[offset] != body {
					return fmt.Sprintf("%d to %d, without message %d: %v", read.First, read.End(), offset, err), false
				}
			}
			return "", true
		})
	}
}

func TestEmbeddedPairIsUpgradedNodeByNode(t *testing.T) {
	t.Parallel()
	pair := newMembers(t, 2)
	a, b := pair[0], pair[1]
	b.config.Master = a.config.Listen
	a.start(lastRelease)
	b.start(lastRelease)
	l := startTraffic(t)
	l.advance(a, b)
	b.start(today) // an old master and a new slave
	l.advance(a, b)
	waitfor.Success(t, "the promotion", func() error { return b.Promote(false) }) // a new master and an old slave
	l.advance(a, b)
	a.start(today)
	l.advance(a, b)
	b.start(today)
	l.advance(a, b)
}

func TestEmbeddedNodesWithALeaseAreUpgradedNodeByNode(t *testing.T) {
	long.Test(t)
	t.Parallel()
	storetest.Each(t, map[string]func(*testing.T, []*member){
		"etcd": func(t *testing.T, all []*member) {
			etcd := etcdtest.Start(t)
			for _, m := range all {
				m.flags = []string{"-etcd", etcd.Address}
			}
		},
		"voters": func(t *testing.T, all []*member) {
			voters := []string{testport.Address(t), testport.Address(t), testport.Address(t)}
			for i, m := range all {
				m.flags = []string{"-voters", strings.Join(voters, ","), "-voter", voters[i], "-voter-dir", t.TempDir()}
			}
		},
	}, func(t *testing.T, giveLease func(*testing.T, []*member)) {
		all := newMembers(t, 3)
		giveLease(t, all)
		for i, m := range all {
			m.start(lastRelease, fmt.Sprint("-init=", i == 0))
		}
		l := startTraffic(t)
		// The second node follows an old master. The first one then hands over to a node of either release.
		for _, m := range []*member{all[1], all[0], all[2]} {
			l.advance(all...)
			m.close()
			l.advance(slices.DeleteFunc(slices.Clone(all), func(other *member) bool { return other == m })...)
			m.start(today)
		}
		l.advance(all...)
	})
}

func TestArchivesTrimsAndDeletionsPassBetweenEmbeddedNodes(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, ofMaster, ofSlave release) {
		pair, bucket := newMembers(t, 2), t.TempDir()
		master, slave := pair[0], pair[1]
		slave.config.Master = master.config.Listen
		for _, m := range pair {
			m.flags, m.config.MaxBytes = []string{"-archive", bucket}, 4*segmentSize
		}
		awaitQueues := func(topic string, first, end int64) {
			t.Helper()
			master.awaitQueue(topic, first, end)
			slave.awaitQueue(topic, first, end)
		}
		master.start(ofMaster)
		slave.start(ofSlave)
		master.AwaitLeading(slave.Process)
		master.fillSegments("gone", 1)
		master.fillSegments("orders", 12)
		master.awaitRetention(6)
		slave.awaitRetention(6)
		slave.start(ofSlave)
		master.AwaitLeading(slave.Process)
		awaitQueues("orders", 0, 12)

		storetest.Must(t, master.Trim(nodeproc.Place{Topic: "orders", Offset: 2}))
		storetest.Must(t, master.DeleteTopic("gone"))
		awaitQueues("orders", 2, 12)
		awaitQueues("gone", 0, 0)

		storetest.Must(t, slave.Promote(false)) // the other release continues the archive
		slave.AwaitLeading(master.Process)
		slave.fillSegments("orders", 8)
		master.awaitRetention(14)
		awaitQueues("orders", 2, 20)
		awaitQueues("gone", 0, 0)
	})
}
