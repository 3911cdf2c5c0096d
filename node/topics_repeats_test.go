package node_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

// capped is a topic of which twenty messages exceed the limit by ten.
var capped = node.Topic{Name: topic, MaxMessages: 10}

// createsIdle creates a topic, and waits for the checks of retention that the start and its limits have caused.
func (m *member) createsIdle(limited node.Topic) {
	m.create(limited)
	synctest.Wait()
}

// consumesUnsaved creates a topic with twenty messages. The group consumes all of them, but saves only the offset 4.
func (m *member) consumesUnsaved(limited node.Topic) *member {
	m.createsIdle(limited)
	m.put(0, "old", 4)
	m.commit(4)
	m.flush()
	m.put(0, "old", 16)
	m.commit(20)
	return m
}

// restartsKilled opens the files that a kill would leave, and checks the limits.
func (m *member) restartsKilled() *member {
	m.kill()
	waitfor.Call(m.t, "the master", m.open().Ready)
	m.retains()
	return m
}

// resumes checks the result of the first pull of the group: its first message, or else its loss.
func (m *member) resumes(first, lost int64) {
	m.t.Helper()
	p := m.pull(node.Committed)
	if p.Lost != lost || lost == 0 && (len(p.offsets) == 0 || p.offsets[0] != first) {
		m.t.Fatalf("the group gets %v and loses %d, want the first message %d or a loss of %d",
			p.offsets, p.Lost, first, lost)
	}
}

// isTrimmedTo checks where a check of retention leaves the queue for a program without the catalogue.
func (m *member) isTrimmedTo(want int64) {
	m.t.Helper()
	m.retains()
	s, err := warmlog.Open(m.dir, warmlog.Options{ReadOnly: true})
	storetest.Must(m.t, err)
	defer s.Close()
	if first, _, err := s.QueueBounds(m.t.Context(), topic, 0); first != want {
		m.t.Fatalf("the trims leave the queue at %d, want %d: %v", first, want, err)
	}
}

func openUnsaved(t *testing.T, limited node.Topic) *member {
	return newMember(t, "a", withoutChecks, withoutSaves).open().consumesUnsaved(limited)
}

func TestGroupRepeatsCappedMessagesAfterItsCommitsWereLost(t *testing.T) {
	bubble.Each(t, map[string]func(*testing.T) *member{
		"a kill": func(t *testing.T) *member { return openUnsaved(t, capped).restartsKilled() },
		"a kill and a restart": func(t *testing.T) *member {
			m := openUnsaved(t, capped).restartsKilled()
			m.close()
			m.open()
			time.Sleep(2 * time.Minute)
			return m
		},
		"a kill, and a program without the node": func(t *testing.T) *member {
			m := newMember(t, "a", withoutChecks).open()
			m.createsIdle(capped)
			m.put(0, "old", 4)
			m.commit(4)
			time.Sleep(6 * time.Second) // for the periodic save
			m.put(0, "old", 16)
			m.commit(20)
			m.kill()
			s, err := warmlog.Open(m.dir, m.options.Store)
			storetest.Must(t, errors.Join(err, s.Close()))
			return m.open()
		},
		"a fail-over": func(t *testing.T) *member {
			a, b := openPair(t, withoutChecks, withoutSaves)
			a.createsIdle(capped)
			a.put(0, "old", 20)
			a.commit(4)
			b.hasOffset(4)
			b.follows(a)
			b.close() // before the next commit
			a.close()
			storetest.Must(t, b.open().Promote(t.Context(), true))
			return b
		},
	}, func(t *testing.T, lose func(*testing.T) *member) {
		m := lose(t)
		m.isTrimmedTo(0)
		m.holds(10, 20)
		for _, other := range []string{"", "new"} {
			if p := m.tryPull(t.Context(), node.PullRequest{Topic: topic, Group: other, Offset: 4}); p.Lost != 6 {
				t.Errorf("the group %q gets %+v", other, p)
			}
		}
		m.resumes(4, 0)
		l := m.consume(node.ConsumeOptions{})
		l.finishes("0: old 4-19")
		m.hasOffset(20)
		m.isTrimmedTo(10)
	})
}

func TestRepeatsEndWhenTheLimitPassesANewMessage(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := openUnsaved(t, capped).restartsKilled()
		m.put(0, "new", 10)
		m.isTrimmedTo(0)
		m.resumes(4, 0)
		m.put(0, "new", 1)
		m.resumes(0, 17)
		m.isTrimmedTo(21)
	})
}

func TestCertainLossOfCappedMessagesIsReported(t *testing.T) {
	bubble.Each(t, map[string]func(*member){
		"without a restart": func(*member) {},
		"after a restart":   func(m *member) { m.close(); m.open() },
		"after a trim and a kill": func(m *member) {
			m.retains()
			m.restartsKilled()
		},
	}, func(t *testing.T, then func(*member)) {
		m := newMember(t, "a", withoutChecks).open()
		m.createsIdle(capped)
		m.put(0, "old", 4)
		m.commit(4)
		time.Sleep(6 * time.Second) // for the periodic save
		m.put(0, "old", 16)
		then(m)
		m.resumes(0, 6)
		m.isTrimmedTo(10)
	})
}

func TestOtherLimitsOfATopicWaitBrieflyForAGroupThatRepeats(t *testing.T) {
	bubble.Each(t, map[string]node.Topic{
		"bytes": {Name: topic, MaxBytes: 1},
		"age":   {Name: topic, MaxAge: time.Second},
	}, func(t *testing.T, limited node.Topic) {
		m := openUnsaved(t, limited)
		m.kill()
		time.Sleep(time.Hour)
		m.open().isTrimmedTo(0)
		m.resumes(4, 0)
		time.Sleep(time.Minute)
		m.retains()
		if p := m.pull(node.Committed); p.Lost < 15 {
			t.Errorf("a minute after the start, the group gets %+v", p)
		}
	})
}

func TestRaisedLimitSavesTheOffsetsBeforeItsTrim(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := openUnsaved(t, capped)
		m.changeTopic(topic, func(t *node.Topic) { // the change has saved the earlier commits
			t.MaxMessages = 0
			m.put(0, "new", 20)
			m.commit(40)
		})
		m.hasDurableOffset(40)
	})
}

// The worker has got the job, and the kill has only kept its acknowledgement from the log.
func TestWorkQueueRepeatsACappedJobAfterAKill(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", withoutChecks).open()
		m.createsIdle(capped)
		scheduler, workers := m.openWorkers()
		m.put(0, "job", 1)
		var b workqueue.Batch
		defer b.Release()
		storetest.Must(t, workers.Take(1, &b))
		m.put(0, "job", 12)
		storetest.Must(t, scheduler.Close())
		m.kill()
		m.options.Store.PauseRetention = true // until the scheduler is open
		scheduler, workers = m.open().openWorkers()
		defer scheduler.Close()
		m.Store().ResumeRetention()
		time.Sleep(2 * time.Minute)
		m.retains()
		storetest.Must(t, workers.Take(1, &b))
		if b.Lost > 0 || len(b.Leases) != 1 || b.Leases[0].Offset != 0 {
			t.Errorf("the workers lose %d jobs, and get %+v", b.Lost, b.Leases)
		}
	})
}
