package node_test

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func (m *member) logEnd() int64 { return parts.Of(m.Store()).Ends().Written }

func (m *member) flush() {
	m.t.Helper()
	waitfor.Call(m.t, "the flush", m.FlushOffsets)
}

func (m *member) hasDurableOffset(want int64) {
	m.t.Helper()
	if got := m.durableOffset(); got != want {
		m.t.Errorf("a kill of %s leaves the offset %d, want %d", m.self().Name, got, want)
	}
}

// fillOther appends about so many small segments to a topic without groups.
func (m *member) fillOther(segments int) {
	for range 2 * segments {
		_, err := m.Append(m.t.Context(), &message.Message{Topic: "other", Body: make([]byte, smallSegment/2-200)})
		storetest.Must(m.t, err)
	}
}

func TestOnlyAFlushOfChangedOffsetsWritesARecord(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", withoutSaves).open()
		m.put(0, "old", 10)
		before := m.logEnd()
		for i := range 5000 {
			storetest.Must(t, m.Commit(topic, fmt.Sprint("group", i), 0, 1))
		}
		m.commit(4)
		if m.logEnd() != before {
			t.Error("plain commits have written to the log")
		}
		m.flush()
		before = m.logEnd()
		m.commit(5)
		m.flush()
		if bytes := m.logEnd() - before; bytes == 0 || bytes > 200 || m.savedOffset() != -1 {
			t.Errorf("the flush of one offset has written %d bytes, and the file has %d", bytes, m.savedOffset())
		}
		m.hasDurableOffset(5)
		before = m.logEnd()
		m.commit(5)
		m.flush()
		m.close()
		m.open().flush()
		if m.logEnd() != before || m.savedOffset() != 5 {
			t.Errorf("idle groups have written %d bytes, and the file has %d", m.logEnd()-before, m.savedOffset())
		}
	})
}

func TestEachOf64ConcurrentFlushesIsDurable(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous, withoutSaves)
		const callers, rounds = 64, 10
		master.put(0, "old", rounds)
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				for offset := range int64(rounds) {
					err := master.Commit(topic, fmt.Sprint("group", i), 0, offset+1)
					if err := errors.Join(err, master.FlushOffsets(t.Context())); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		for _, m := range []*member{master.killed(), slave.killed()} {
			for i := range callers {
				if offset, _, err := m.Offset(t.Context(), topic, fmt.Sprint("group", i), 0); offset != rounds {
					t.Fatalf("group %d is at %d: %v", i, offset, err)
				}
			}
		}
	})
}

func TestNoRemovalIsMoreDurableThanTheCommitsBeforeIt(t *testing.T) {
	retain := func(m *member, r warmlog.Retention) {
		waitfor.Equal(m.t, "the removal", true, func() bool { return m.retain(r) > 0 })
	}
	bubble.Each(t, map[string]func(*member){
		"trim":              func(m *member) { storetest.Must(m.t, m.Trim(m.t.Context(), topic, 0, 9)) },
		"trim in the store": func(m *member) { storetest.Must(m.t, m.Store().Trim(m.t.Context(), topic, 0, 9)) },
		"age of the topic": func(m *member) {
			retain(m, warmlog.Retention{TopicMaxAge: map[string]time.Duration{topic: time.Millisecond}})
		},
	}, func(t *testing.T, remove func(*member)) {
		master, slave := openPair(t, synchronous, withoutSaves)
		master.put(0, "old", 9)
		master.commit(0)
		storetest.Must(t, master.Commit(topic, "retired", 0, 0))
		master.flush()
		storetest.Must(t, master.DeleteGroup("retired"))
		master.commit(9)
		remove(master)
		slave.follows(master)
		for _, m := range []*member{master.killed(), slave.killed()} {
			m.hasOffset(9)
			if _, found, _ := m.Offset(t.Context(), topic, "retired", 0); found {
				t.Error("the deleted group is back, below the first message")
			}
		}
	})
}

// The offset is not in the log after a restart, and the slave has only received it.
func TestTrimRecordsAnOffsetFromTheFile(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous, withoutSaves)
		master.put(0, "old", 9)
		master.commit(9)
		master.close()
		slave.follows(master.open())
		waitfor.Call(t, "the master", master.Ready)
		storetest.Must(t, master.Trim(t.Context(), topic, 0, 9))
		slave.hasDurableOffset(9)
	})
}

func TestIdleGroupKeepsItsOffsetAndNoSegment(t *testing.T) {
	bubble.Each(t, map[string]bool{"plain commit": false, "durable commit": true}, func(t *testing.T, flushes bool) {
		master, slave := openPair(t, smallSegments, manualRetention, withoutSaves)
		master.put(0, "old", 9)
		master.commit(9)
		if flushes {
			master.flush()
		}
		master.fillOther(6)
		slave.follows(master)
		slave.hasOffset(9)
		end := master.logEnd()
		for _, m := range []*member{master, slave} {
			m.keepSegments(1)
			if n := len(m.Store().Segments()); n > 2 || m.logEnd() != end {
				t.Errorf("%d segments are left, and %d bytes were appended", n, m.logEnd()-end)
			}
			m.hasDurableOffset(9)
		}
	})
}

func TestSegmentStaysWhileTheOffsetsCannotBeSaved(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", smallSegments, withoutSaves).open()
		m.fill("old", filled)
		m.commit(filled)
		obstacle := m.offsetsPath() + ".tmp/obstacle"
		storetest.Must(t, os.MkdirAll(obstacle, 0o755))
		storetest.Must(t, m.Trim(t.Context(), topic, 0, filled))
		if deleted, err := m.Store().Retain(t.Context()); len(deleted) > 0 || err == nil || !m.Status().OffsetsUnsaved {
			t.Errorf("retention has deleted %d segments: %v", len(deleted), err)
		}
		storetest.Must(t, m.Store().SetRetention(warmlog.Retention{MaxBytes: 2 * smallSegment}))
		waitfor.True(t, "the limit of size", func() bool { return m.Store().Stats().Min > 0 })
	})
}

// flipLastCommit corrupts the body of the newest record of commits.
func (m *member) flipLastCommit() {
	m.t.Helper()
	end, err := m.Store().QueueEnd(m.t.Context(), warmlog.JournalTopic, work.OffsetQueue)
	storetest.Must(m.t, err)
	physical, _, err := m.Store().Locate(m.t.Context(), warmlog.JournalTopic, work.OffsetQueue, end-1)
	storetest.Must(m.t, err)
	const inBody = 90
	storetest.FlipInLog(m.t, m.dir, m.Store().SegmentSize(), physical+inBody)
}

func TestCorruptRecordOfACommitOnlyRepeatsMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", withoutSaves).open()
		m.put(0, "old", 9)
		for _, offset := range []int64{3, 6} {
			m.commit(offset)
			m.flush()
		}
		m.put(0, "later", 1)
		storetest.Must(t, m.Store().Checkpoint(t.Context()))
		m.flipLastCommit()
		m.killed().consume(node.ConsumeOptions{MaxMessages: 3}).handles("0: old 3-5")
	})
}

func TestDeletionOfTheJournalKeepsDurableCommits(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", withoutSaves).open()
		m.put(0, "old", 9)
		m.commit(9)
		m.flush()
		if err := m.Store().DeleteTopic(t.Context(), warmlog.JournalTopic); !errors.Is(err, warmlog.ErrUnknownQueue) {
			t.Errorf("DeleteTopic: %v", err)
		}
		m.hasDurableOffset(9)
	})
}

func TestOffsetsOfRocketMQReplaceEarlierRecords(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "old", 9)
		m.commit(9)
		m.flush()
		m.close()
		storetest.Must(t, os.WriteFile(m.offsetsPath(), []byte(`{"offsetTable":{"orders@billing":{0:2}}}`), 0o644))
		m.open().hasOffset(2)
	})
}
