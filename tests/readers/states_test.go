package readers_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// state is what has happened to a queue with the messages 0 to 5, as a bit of a set. The messages are an hour apart,
// and 0 to 2 are in the first segment.
type state uint

const (
	deleted      state = 1 << iota // and created again, with the messages a, b and c
	trimmed                        // below message 3
	aged                           // 0 to 2 have exceeded the age of their topic
	expired                        // 0 to 2 were deleted with their segment
	hidden                         // message 6 lies above the high watermark
	badBody                        // of message 2, at both nodes
	badHeader                      // of message 2, at both nodes
	badEntry                       // the queue entry of message 2 is wrong whenever a reader begins
	repaired                       // message 2 is corrupt whenever a reader begins, and the other node has it
	repairedLate                   // its header was corrupt at Open, and readers had given it up before the repair
	repairedTrim                   // the same for the record that has trimmed the queue below message 3
	untouched                      // nothing

	cut     = trimmed | aged | repairedTrim
	corrupt = badBody | badHeader
	intact  = badEntry | repaired | repairedLate | untouched
)

var states = map[string]state{
	"deleted": deleted, "trimmed": trimmed, "aged": aged, "expired": expired, "hidden": hidden,
	"corrupt body": badBody, "corrupt header": badHeader, "wrong entry": badEntry,
	"repaired": repaired, "repaired late": repairedLate, "repaired trim": repairedTrim, "untouched": untouched,
}

// groups is the number of consumer groups of each kind. Each reader that changes the progress of a group takes its own.
const groups = 8

func groupName(n int) string { return "group" + strconv.Itoa(n) }

// world is a pair in a state. All its readers have had message 0, and no other one.
type world struct {
	*pair
	state    state
	isCached bool                        // see cached_test.go
	names    []string                    // of all messages, in the order of the log
	places   map[string]warmlog.Appended // by name
	times    []int64                     // store times of 0 to 5
	last     string                      // the name of the last visible message
	inQueue  warmlog.Position            // after message 0
	inLog    warmlog.Position            // after message 0
	readOnly *place                      // at the master, and open since before the change
	used     int                         // groups
}

func newWorld(t *testing.T, s state, isBroker, isCached bool) *world {
	w := &world{pair: newPair(t), state: s, isCached: isCached, places: map[string]warmlog.Appended{}}
	w.isBroker = isBroker
	if isCached {
		w.enableCache()
	}
	w.open()
	w.createTopic()
	for i := range 6 {
		w.advance(time.Hour)
		w.times = append(w.times, w.now.Load())
		w.add(strconv.Itoa(i))
		if i == 2 {
			w.fillSegment()
		}
	}
	w.beginReaders()
	w.awaitCopy()
	if isCached {
		w.changeWithCache()
	} else {
		w.readOnly = w.openReadOnly()
		shown(t, w.readOnly.store)
		w.change()
	}
	w.awaitCopy()
	return w
}

func (w *world) add(name string) {
	w.names, w.places[name], w.last = append(w.names, name), w.append(name), name
}

func (w *world) openReadOnly() *place {
	return &place{dir: w.master.dir, store: storetest.Open(w.t, w.master.dir, warmlog.Options{})}
}

// createTopic creates the topic at both brokers. Nodes have no table of topics.
func (w *world) createTopic() {
	if !w.isBroker {
		return
	}
	brokertest.Succeed(w.t, w.master.conn, brokertest.CreateTopic(topic, 1))
	waitfor.Equal(w.t, "the topic at the slave", remoting.Success, func() int32 {
		return brokertest.Ask(w.t, w.slave.conn, brokertest.Request(remoting.GetTopicConfig, "", "topic", topic)).Code
	})
}

// beginReaders gives the readers their positions after message 0.
func (w *world) beginReaders() {
	t, ctx, m := w.t, w.t.Context(), w.master
	for item, err := range m.store.FollowFrom(ctx, topic, 0, warmlog.Position{}) {
		must(t, err)
		w.inQueue = item.Position
		break
	}
	for item, err := range m.store.FollowMessages(ctx, warmlog.Position{}) {
		must(t, err)
		if w.inLog = item.Position; string(item.Topic()) == topic {
			break
		}
	}
	for n := range groups {
		if w.isBroker {
			// The request for its settings creates the group.
			brokertest.Succeed(t, m.conn, brokertest.Request(remoting.GetGroupConfig, "", "group", groupName(n)))
			brokertest.Succeed(t, m.conn, brokertest.Commit(groupName(n), topic, 0, 1))
			continue
		}
		must(t, m.node.Commit(topic, groupName(n), 0, 1))
		must(t, m.workers(t, groupName(n)).Seek(ctx, topic, 0, 1))
	}
}

func (p *place) workers(t *testing.T, name string) *group.Group {
	g, err := group.Open(p.scheduler, name, group.Options{Topics: []string{topic}})
	must(t, err)
	return g
}

// change brings the pair into its state.
func (w *world) change() {
	t, second := w.t, w.places["2"].PhysicalOffset
	const age = 150 * time.Minute
	switch w.state {
	case deleted:
		w.deleteTopic()
		w.createTopic()
		for _, name := range []string{"a", "b", "c"} {
			w.add(name)
		}
	case trimmed:
		w.trim(3)
	case aged:
		w.retain(w.master, warmlog.Retention{TopicMaxAge: map[string]time.Duration{topic: age}})
	case expired:
		w.retain(w.master, warmlog.Retention{MaxAge: age})
		w.awaitCopy()
		w.retain(w.slave, warmlog.Retention{MaxAge: age})
		for _, at := range []*place{w.master, w.slave} {
			waitfor.True(t, "each node learns that no other one has the messages", func() bool {
				p := parts.Of(at.store) // a slave fetches nothing, but its searches say whether they are complete
				return !p.History.HasOlder(t.Context(), topic, 0) && !p.Queues.HasOlder(t.Context(), topic)
			})
		}
		waitfor.True(t, "the master saves that for other processes", func() bool {
			other, err := warmlog.Open(w.master.dir, warmlog.Options{ReadOnly: true})
			must(t, err)
			defer func() { must(t, other.Close()) }()
			first, err := parts.Of(other).History.First(t.Context(), topic, 0, 0, history.Fetchable, history.AskNone)
			must(t, err)
			return first == 3
		})
	case hidden:
		must(t, parts.Of(w.master.store).SetVisibleLimit(parts.Of(w.master.store).Ends().Written))
		w.add("6")
		w.last = "5"
	case badBody, badHeader:
		at := second + map[state]int64{badBody: inBody, badHeader: storetest.InMagic}[w.state]
		w.master.flip(t, at)
		w.slave.flip(t, at)
		fallthrough
	case repaired:
		storetest.AwaitAged(t, w.master.store)
		storetest.AwaitAged(t, w.slave.store)
	case repairedLate:
		w.repairLate(second+storetest.InMagic, 5)
	case repairedTrim:
		w.repairLate(w.trim(3)+inBody, 6)
	}
}

// inBody is the place of the first byte of a body in its record.
const inBody = 88

func (w *world) deleteTopic() {
	if w.isBroker {
		brokertest.Succeed(w.t, w.master.conn, brokertest.Request(remoting.DeleteTopicInBroker, "", "topic", topic))
		return
	}
	must(w.t, w.master.node.DeleteTopic(w.t.Context(), topic))
}

// retain applies limits once.
func (w *world) retain(at *place, limits warmlog.Retention) {
	must(w.t, at.store.SetRetention(limits))
	waitfor.Equal(w.t, "the messages after retention", 3, func() int {
		_, err := at.store.Retain(w.t.Context())
		must(w.t, err)
		return shown(w.t, at.store)
	})
	must(w.t, at.store.SetRetention(warmlog.Retention{}))
}

// repairLate corrupts the closed master at a physical offset. The slave returns after the master and a read-only store
// have shown a number of messages.
func (w *world) repairLate(off int64, meanwhile int) {
	w.awaitCopy()
	w.close()
	w.master.flip(w.t, off)
	w.options.CheckBytes = -1
	w.openMaster()
	w.readOnly = w.openReadOnly()
	for _, at := range []*place{w.master, w.readOnly} {
		if got := shown(w.t, at.store); got != meanwhile {
			w.t.Fatalf("%d messages before the repair, want %d", got, meanwhile)
		}
	}
	w.openSlave()
	w.awaitRepair(off)
	want := shown(w.t, w.slave.store)
	waitfor.Equal(w.t, "the messages of the read-only store", want, func() int { return shown(w.t, w.readOnly.store) })
}

// during calls read while the files of a place have the corruption that each reader is to find for itself.
func (w *world) during(at *place, read func()) {
	t := w.t
	switch canRepair := at.node != nil || at.broker != nil; {
	case w.state == repaired && canRepair:
		w.reopen(at) // a store does not examine a record again that was intact a moment ago
		off := w.places["2"].PhysicalOffset + inBody
		at.flip(t, off)
		read()
		if !bytes.Equal(w.master.byteAt(t, off), w.slave.byteAt(t, off)) { // the reader needs no record
			scan(t, at.store)
		}
		w.awaitRepair(off)
	case w.state == badEntry:
		w.reopen(at) // a store pauses between the rebuilds of one entry
		path := filepath.Join(layout.Store(at.dir).ConsumeQueue(), topic, "0", layout.FileName(0))
		wrong := consumequeue.Entry{Offset: w.places["1"].PhysicalOffset, Size: w.places["1"].Size}
		const withoutTag = 12 // a filter trusts the tag in an entry
		storetest.WriteAt(t, path, 2*consumequeue.EntrySize, wrong.AppendTo(nil)[:withoutTag])
		read()
	default:
		read()
	}
}

// reopen makes a place forget what it has read.
func (w *world) reopen(at *place) {
	switch {
	case at == w.master || at == w.slave:
		w.close()
		w.open()
	case at.store != nil:
		must(w.t, at.store.Close())
		*at = *w.openReadOnly()
	}
}

// eachPlace calls read for each place at which the pair can be read, with its name.
func (w *world) eachPlace(tool string, read func(name string, at *place)) {
	must(w.t, w.master.store.Checkpoint(w.t.Context())) // writes the files of the queues
	must(w.t, w.slave.store.Checkpoint(w.t.Context()))
	read("master", w.master)
	read("slave", w.slave)
	if w.isBroker {
		return
	}
	// The tool and the read-only stores have no backlog cache, so one state shows that its files do not disturb them.
	if !w.isCached || w.state == untouched {
		read("tool", &place{dir: w.master.dir, tool: tool})
		other := w.openReadOnly()
		read("new read-only store", other)
		must(w.t, other.store.Close()) // its mappings would keep the log resident
	}
	if w.state&(badEntry|repaired) != 0 { // each reader has had a reopened store
		return
	}
	if !w.isCached {
		w.readOnly.store.Bounds() // pulls look at the writer only at the end of a queue
		read("running read-only store", w.readOnly)
	}
	w.close()
	if w.state != hidden { // a master that needs no slave shows its whole log after a restart
		w.openMaster()
	}
	w.openSlave()
	if w.state != hidden {
		read("reopened master", w.master)
	}
	read("reopened slave", w.slave)
}

// inQueue returns a request for the queue of the tests.
func inQueue(code int32, fields ...any) *remoting.Command {
	return brokertest.Request(code, "", append(fields, "topic", topic, "queueId", 0)...)
}

func decimal(n int64) string { return fmt.Sprint(n) }
