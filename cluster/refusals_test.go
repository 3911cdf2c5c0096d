package cluster_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

var masterAndSlave = map[string]int{"master": 0, "slave": 1}

// pipeline makes calls of PutAsync, and has their results in order.
type pipeline struct {
	*peer
	results chan error
}

func (p *peer) pipeline() pipeline { return pipeline{p, make(chan error, 100)} }

func (l pipeline) put(o warmlog.PutOptions, ms ...*message.Message) (accepted bool) {
	return l.PutAsync(l.t.Context(), o, func(_ []warmlog.Appended, err error) { l.results <- err }, ms...)
}

// add makes a call without options, which must be accepted.
func (l pipeline) add(ms ...*message.Message) {
	l.t.Helper()
	if !l.put(warmlog.PutOptions{}, ms...) {
		l.t.Error("the call is not accepted")
	}
}

// gets checks the next results.
func (l pipeline) gets(want ...error) {
	l.t.Helper()
	for i, kind := range want {
		err := waitfor.Receive(l.t, "the callback", l.results)
		if !errors.Is(err, kind) || errors.Is(err, node.ErrUnknownOutcome) {
			l.t.Errorf("call %d returns %v, want %v", i, err, kind)
		}
	}
}

// The node has no master, so each call that it forwarded would wait.
func TestCallerRefusesWhatNeedsNoMaster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := newPeers(t, 3)[0]
		p.options.Node.Store.MaxBody = 600 << 10
		l := p.open().pipeline()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		scheduler := p.openScheduler()
		g, err := group.Open(scheduler, workers, group.Options{Topics: []string{topic}})
		must(t, err)
		isInvalid := func(name string, err error) {
			if !errors.Is(err, warmlog.ErrInvalid) {
				t.Errorf("%s: %v", name, err)
			}
		}
		for name, m := range map[string]*message.Message{
			"body": ballast(700 << 10), "topic": {Topic: "a/b"}, "reserved": {Topic: warmlog.JournalTopic},
			"no change": {Topic: p.table().SetMessage("k", nil, kv.Any).Topic},
			"key":       p.table().SetMessage("", nil, kv.Any),
			"value":     p.table().SetMessage("k", make([]byte, 700<<10), kv.Any),
		} {
			_, err := p.Append(ctx, m)
			isInvalid("append of "+name, err)
			_, err = scheduler.At(ctx, m, time.Now())
			isInvalid("timer of "+name, err)
			isInvalid("result of "+name, g.Forward(ctx, group.Lease{Topic: topic}, m))
		}
		half, letter := ballast(512<<10), &message.Message{Topic: "%DLQ%any"}
		for name, put := range map[string]func() bool{
			"body":       func() bool { return l.put(warmlog.PutOptions{}, ballast(700<<10)) },
			"batch":      func() bool { return l.put(warmlog.PutOptions{}, half, half) },
			"durability": func() bool { return l.put(warmlog.PutOptions{Durability: 9}, half) },
			"key":        func() bool { return l.put(warmlog.PutOptions{UniqueKey: "\x00"}, half) },
			"keyless":    func() bool { return l.put(warmlog.PutOptions{UniqueKey: "k"}, letter) },
			"end":        func() bool { return l.put(warmlog.PutOptions{ExpectedEnd: new(int64(-1))}, half) },
			"input":      func() bool { return l.put(warmlog.PutOptions{Input: &warmlog.Input{}}, half) },
			"group": func() bool {
				return l.put(warmlog.PutOptions{Commit: &warmlog.Commit{Topic: topic, To: 1}})
			},
			"offsets": func() bool {
				return l.put(warmlog.PutOptions{Commit: &warmlog.Commit{Topic: topic, Group: "g", From: 2, To: 1}})
			},
		} {
			if put() {
				t.Fatalf("PutAsync accepts the wrong %s", name)
			}
			l.gets(warmlog.ErrInvalid)
		}
		isInvalid("negative trim", p.Trim(ctx, topic, 0, -1))
		isInvalid("trim of the journal", p.Trim(ctx, warmlog.JournalTopic, 0, 1))
		if err := p.Trim(ctx, strings.Repeat("t", 1000), 0, 1); !errors.Is(err, warmlog.ErrUnknownQueue) {
			t.Errorf("the trim of a long name returns %v", err)
		}
		if _, err := g.Extend(ctx, group.Lease{}, -1); err == nil || ctx.Err() != nil {
			t.Errorf("a negative extension returns %v", err)
		}
	})
}

// openFull opens a group whose table has no room for another key. refused is a message that only the master refuses.
func openFull(t *testing.T) (all peers, refused *message.Message) {
	all = newPeers(t, 3)
	for _, p := range all {
		p.options.Node.Store.Tables.MaxKeys = 1
	}
	all = all.open().settled()
	all[0].set("only", "")
	return all, all[0].table().SetMessage("more", nil, kv.Any)
}

func TestRefusalOfTheMasterLeavesNoGap(t *testing.T) {
	rows := map[string]mishap{"connection lost": {caller: 1, staysMaster: true}, "master lost": {caller: 1}}
	for name, m := range mishaps {
		rows[name] = m
	}
	bubble.Each(t, rows, func(t *testing.T, m mishap) {
		all, refused := openFull(t)
		l, mail, audit := all[m.caller].pipeline(), &message.Message{Topic: "mails"}, &message.Message{Topic: "audit"}
		must(t, m.strike(all, func(context.Context) error {
			l.add(text("before"))
			l.add(text("refused"), refused)
			l.add(text("behind"), mail)
			l.add(mail) // it would be behind a gap, too
			l.add(audit)
			l.add(text("last"))
			return nil
		}, nil))
		l.gets(nil, kv.ErrFull, kv.ErrFull, kv.ErrFull, nil, kv.ErrFull)
		l.add(text("again"))
		l.gets(nil)
		if l.has("before", "again"); len(l.bodies("mails")) != 0 || len(l.bodies("audit")) != 1 {
			t.Error("the other queues have the wrong messages")
		}
	})
}

// The next master has not seen the refusal, and would take the call.
func TestRefusalStopsCallsUntilItsCallback(t *testing.T) {
	bubble.Each(t, masterAndSlave, func(t *testing.T, caller int) {
		all, refused := openFull(t)
		l, release := all[caller].pipeline(), make(chan struct{})
		l.PutAsync(t.Context(), warmlog.PutOptions{}, func([]warmlog.Appended, error) { <-release }, text("before"))
		l.add(text("refused"), refused)
		time.Sleep(moment)
		all[0].cut(reset, all[1:]...)
		all[1:].awaitMaster()
		all[0].cut(intact, all[1:]...)
		l.add(text("behind"))
		if _, err := l.Append(t.Context(), text("behind")); !errors.Is(err, kv.ErrFull) {
			t.Errorf("an append returns %v", err)
		}
		close(release)
		l.gets(kv.ErrFull, kv.ErrFull)
		l.has(append([]string{"before"}, l.send("again", 1)...)...)
	})
}

func TestCallDuringTheCallbackOfARefusal(t *testing.T) {
	bubble.Each(t, masterAndSlave, func(t *testing.T, caller int) {
		all, refused := openFull(t)
		l, begun, release := all[caller].pipeline(), make(chan struct{}), make(chan struct{})
		l.PutAsync(t.Context(), warmlog.PutOptions{}, func([]warmlog.Appended, error) {
			close(begun)
			<-release // like a lock that the producer holds
			l.add(text("repeated"))
		}, text("refused"), refused)
		<-begun
		l.add(text("behind"))
		close(release)
		l.gets(kv.ErrFull, nil)
		l.has("repeated")
	})
}

// The log has only the last calls, so the next master must find the other answers again, and write nothing for them.
func TestDuplicatesAndConflictsKeepTheirKindAndStopNothing(t *testing.T) {
	bubble.Each(t, mishaps, func(t *testing.T, m mishap) {
		all := openThree(t)
		l, keyed := all[m.caller].pipeline(), &message.Message{Topic: topic, Body: []byte("keyed"), UniqueKey: "k"}
		l.add(keyed)
		l.gets(nil)
		l.set("taken", "")
		must(t, m.strike(all, func(context.Context) error {
			l.PutAsync(t.Context(), warmlog.PutOptions{}, func(placed []warmlog.Appended, err error) {
				l.results <- err
				if err == nil && (!placed[0].Duplicate || placed[0].QueueOffset != 0) {
					t.Errorf("the duplicate is at %+v", placed)
				}
			}, keyed)
			l.put(warmlog.PutOptions{ExpectedEnd: new(int64(0))}, text("too late"))
			l.put(warmlog.PutOptions{ExpectedEnd: new(int64(2))}, text("too early")) // a later call makes it true
			l.add(l.table().SetMessage("taken", nil, kv.Absent))                     // and this one, too
			l.add(l.table().DeleteMessage("taken", kv.Any))
			l.add(text("stored"))
			return nil
		}, nil))
		l.add(text("later"))
		l.gets(nil, warmlog.ErrConflict, warmlog.ErrConflict, warmlog.ErrConflict, nil, nil, nil)
		l.has("keyed", "stored", "later")
	})
}

// crowded returns a message whose properties leave no room beside its checksum.
func crowded(body, key string) *message.Message {
	const checksum, names = 20, len("TAGS") + len("UNIQ_KEY") + 4
	tags := strings.Repeat("t", message.MaxProperties-checksum-names-len(key))
	return &message.Message{Topic: topic, Body: []byte(body), UniqueKey: key, Tags: tags}
}

func TestNameOfACallTakesNoRoomOfTheProperties(t *testing.T) {
	bubble.Each(t, mishaps, func(t *testing.T, m mishap) {
		all := openThree(t)
		p, batch := all[m.caller], []*message.Message{crowded("a", "1"), crowded("b", "2"), crowded("c", "3")}
		_, err := p.Append(t.Context(), batch[1])
		must(t, err)
		var placed []warmlog.Appended
		must(t, m.strike(all, func(ctx context.Context) (err error) {
			placed, err = p.Put(ctx, warmlog.PutOptions{}, batch...)
			return err
		}, nil))
		for i, offset := range []int64{1, 0, 2} {
			if placed[i].QueueOffset != offset || placed[i].Duplicate != (i == 1) {
				t.Errorf("the places are %+v", placed)
			}
		}
		p.has("b", "a", "c")
	})
}

func TestNameOfACallTakesNoRoomOfTheSegment(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThree(t)
		empty, err := all[0].Append(t.Context(), ballast(0))
		must(t, err)
		const blank = 8
		room := int(all[0].Store().SegmentSize()) - blank - int(empty.Size)
		for _, p := range all[:2] {
			l := p.pipeline()
			if l.add(ballast(room)); l.put(warmlog.PutOptions{}, ballast(room+1)) {
				t.Error("PutAsync accepts a record that exceeds a segment")
			}
			l.gets(nil, warmlog.ErrInvalid)
		}
		err = mishaps["answer lost with the connection"].strike(all, func(ctx context.Context) error {
			_, err := all[1].Append(ctx, ballast(room))
			return err
		}, nil)
		if stored := all[0].bodies("ballast"); !errors.Is(err, node.ErrUnknownOutcome) || len(stored) != 4 {
			t.Errorf("the queue has %d messages, and the call without an answer returns %v", len(stored), err)
		}
	})
}

func TestNameOfACallCountsForNoLimitOfTheTables(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		alone := newPeers(t, 1)[0].open()
		must(t, alone.Sync(t.Context())) // an append that waits for the master becomes a call
		one, err := alone.Append(t.Context(), alone.table().SetMessage("a", []byte("value"), kv.Any))
		must(t, err)
		all := newPeers(t, 3)
		for _, p := range all {
			p.options.Node.Store.Tables.MaxBytes = int64(one.Size)
		}
		all = all.open().settled()
		for range 2 { // the next master has to count the bytes itself
			all[1].set("a", "first")
			all[0].set("a", "value")
			all[1].set("a", "other")
			if _, err := all[1].table().Set(t.Context(), "a", []byte("longer")); !errors.Is(err, kv.ErrFull) {
				t.Errorf("a longer value gives %v", err)
			}
			all = all.failOver(reset)
		}
	})
}

func TestFullTableOfOffsetsKeepsItsKind(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 3)
		for _, p := range all {
			p.options.Node.MaxOffsetBytes = 1 << 10
		}
		all = all.open().settled()
		all[1].send("input", 1)
		commit := &warmlog.Commit{Topic: topic, Group: strings.Repeat("<", 200), To: 1}
		if _, err := all[1].Put(t.Context(), warmlog.PutOptions{Commit: commit}); !errors.Is(err, node.ErrOffsetsFull) {
			t.Errorf("the commit returns %v", err)
		}
	})
}
