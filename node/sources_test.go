package node_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/logtest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

const (
	// absence is longer than any time for which a node waits for one that is no source.
	absence = time.Minute
	// exchange is enough for the nodes to tell each other of a change.
	exchange = 2 * time.Second
)

// keeping limits the log to about so many small segments, which only the test applies.
func keeping(segments int64) setting {
	return func(m *member) {
		m.options.Store.Retention = warmlog.Retention{MaxBytes: segments * smallSegment, Interval: forever}
	}
}

// recipe is a master and a standby with small limits, and a slave without any that has the history of one queue.
type recipe struct {
	master, standby, archive *member
	first                    int64 // offset at the master
}

func openRecipe(t *testing.T, settings ...setting) *recipe {
	master := newMember(t, "a", smallSegments, keeping(1)).with(settings...).open()
	r := &recipe{master: master, archive: master.newSlave("b", smallSegments).open()}
	r.standby = master.newSlave("c", smallSegments, keeping(1)).open()
	r.standby.follows(master)
	r.first = master.leavesHistoryTo(r.archive, 1)
	r.standby.follows(master)
	r.standby.retains()
	time.Sleep(exchange)
	return r
}

func (m *member) retains() {
	m.t.Helper()
	storetest.Must(m.t, m.Store().Dispatch(m.t.Context()))
	_, err := m.Store().Retain(m.t.Context())
	storetest.Must(m.t, err)
}

// pushesOut deletes the present log of a master, which some slaves copy first.
func (m *member) pushesOut(slaves ...*member) {
	m.t.Helper()
	for range 200 {
		_, err := m.Append(m.t.Context(), &message.Message{Topic: "other", Body: make([]byte, 1024)})
		storetest.Must(m.t, err)
	}
	for _, slave := range slaves {
		slave.follows(m)
		slave.retains()
	}
	m.retains()
}

// absentSources returns the cause of the condition source-absent, or "".
func (m *member) absentSources() string {
	for _, c := range m.Store().Stats().Conditions {
		if c.Name == warmlog.SourceAbsent {
			return c.Err.Error()
		}
	}
	return ""
}

func (m *member) waitsAt(offset int64) {
	m.t.Helper()
	if b := m.get(offset); b.Status != getmessage.OffsetFoundNull || b.NextOffset != offset || b.Lost != 0 {
		m.t.Fatalf("a reader at %d does not wait: %v, next %d, lost %d", offset, b.Status, b.NextOffset, b.Lost)
	}
}

func (m *member) skipsTo(offset, next int64) {
	m.t.Helper()
	if b := m.getOnce(offset); b.Status != getmessage.OffsetTooSmall || b.NextOffset != next {
		m.t.Fatalf("a reader at %d gets %v, and is sent to %d instead of %d", offset, b.Status, b.NextOffset, next)
	}
}

func (m *member) hasLag(want int64) {
	m.t.Helper()
	lags, err := m.Lags(m.t.Context())
	if err != nil || len(lags) != 1 || lags[0].Messages() != want {
		m.t.Errorf("%s has the lags %+v, want %d; error: %v", m.self().Name, lags, want, err)
	}
}

// duringAbsence has what can happen while the archive is absent. Each returns the master afterwards.
var duringAbsence = map[string]func(*recipe) *member{
	"nothing": func(r *recipe) *member { return r.master },
	"restart": func(r *recipe) *member {
		r.master.close()
		return r.master.open()
	},
	"restart of all": func(r *recipe) *member {
		r.standby.close()
		r.master.close()
		r.master.open()
		r.standby.open()
		return r.master
	},
	"promotion":                (*recipe).promoteStandby,
	"promotion after restarts": func(r *recipe) *member { return r.restartStandbyAlone().promoteStandby() },
	"promotion of a late node": func(r *recipe) *member { return r.replaceStandby().promoteStandby() },
	"clock set forward": func(r *recipe) *member {
		r.master.close()
		r.master.options.Store.Clock = func() time.Time { return time.Now().AddDate(10, 0, 0) }
		return r.master.open()
	},
	"corrupt file": func(r *recipe) *member {
		r.master.close()
		storetest.Must(r.master.t, os.WriteFile(layout.Store(r.master.dir).Sources(), []byte("{"), 0o644))
		return r.master.open()
	},
}

func (r *recipe) promoteStandby() *member {
	storetest.Must(r.master.t, r.standby.Promote(r.master.t.Context(), true))
	return r.standby
}

// restartStandbyAlone leaves the standby only its own files.
func (r *recipe) restartStandbyAlone() *recipe {
	r.standby.close()
	r.master.close()
	r.standby.open()
	return r
}

// replaceStandby adds a node that has never met the archive, nor a node that has met it since its own start.
func (r *recipe) replaceStandby() *recipe {
	r.standby.close()
	r.master.close()
	r.standby = r.master.open().newSlave("d", smallSegments, keeping(1)).open()
	r.standby.follows(r.master)
	time.Sleep(exchange)
	return r
}

// returnsTo opens a stopped node as the slave of a master.
func (m *member) returnsTo(master *member) {
	m.options.Replication.Master = master.newSlave("").options.Replication.Master
	m.open().supplies(master)
}

func TestAbsentSourceOutlastsRestartAndPromotion(t *testing.T) {
	bubble.Each(t, duringAbsence, func(t *testing.T, mishap func(*recipe) *member) {
		r := openRecipe(t)
		r.archive.close()
		master := mishap(r)
		waitfor.Call(t, "the master", master.Ready)
		time.Sleep(absence)

		master.waitsAt(5)
		if p := master.pull(5); p.Moved || p.NextOffset != 5 || p.Next.Member != master.self() {
			t.Errorf("a consumer that can move gets %+v", p)
		}
		if cause := master.absentSources(); !strings.Contains(cause, `"b"`) {
			t.Errorf("the condition is %q", cause)
		}
		storetest.Must(t, storetest.Check(&master.get(historyMessages - 1).Records()[0], topic, 0, historyMessages-1))
		master.fill("new", 1)

		r.archive.returnsTo(master)
		storetest.Must(t, storetest.Check(&master.getOnce(5).Records()[0], topic, 0, 5))
		waitfor.Equal(t, "the end of the condition", "", master.absentSources)
	})
}

func TestEachReaderWaitsForAnAbsentSource(t *testing.T) {
	bubble.Each(t, stayingReaders, func(t *testing.T, read stayingReader) {
		master, slave, _ := openHistory(t, 4)
		slave.close()
		received := newTally(t, 0)
		done := make(chan error, 1)
		go func() { done <- read(t.Context(), master, group, 4, received, historyMessages) }()
		time.Sleep(absence / 4)
		if offset, found, _ := master.Offset(t.Context(), topic, group, 0); found && offset > 0 {
			t.Errorf("the new group is at %d", offset)
		}
		slave.open()
		storetest.Must(t, waitfor.Receive(t, "all messages", done))
	})
}

func TestWorkQueueKeepsItsLeasesAndBacklogWhileItsSourceIsAbsent(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave, _ := openHistory(t, 1)
		_, workers := master.openWorkers()
		var batch workqueue.Batch
		defer batch.Release()
		take := func(ctx context.Context) error { return workers.Pull(ctx, 1, &batch) }
		waitfor.Call(t, "a message", take)
		slave.close()
		time.Sleep(absence) // the lease expires, and so do the fetched records
		limited, cancel := context.WithTimeout(t.Context(), absence)
		defer cancel()
		if err := take(limited); !errors.Is(err, context.DeadlineExceeded) || batch.Lost > 0 {
			t.Fatalf("the worker gets %v, and has lost %d; error: %v", batch.Leases, batch.Lost, err)
		}
		master.hasLag(historyMessages)
		slave.open()
		if waitfor.Call(t, "the repetition", take); batch.Leases[0].Offset != 0 || batch.Lost > 0 {
			t.Errorf("the worker gets %v, and has lost %d", batch.Leases, batch.Lost)
		}
	})
}

func TestWorkerGetsNewerMessagesBesideManyWaitingQueues(t *testing.T) {
	bubble.Each(t, map[string]bool{"new group": false, "group with positions": true}, func(t *testing.T, seeks bool) {
		const queues = 200
		master, slave, _ := openHistory(t, queues)
		_, workers := master.openWorkers()
		for queue := int32(0); queue < queues && seeks; queue++ {
			storetest.Must(t, workers.Seek(t.Context(), topic, queue, 1))
		}
		slave.close()
		time.Sleep(absence)
		var batch workqueue.Batch
		defer batch.Release()
		// Only a call that finds nothing looks at all queues. It learns from the first one that the source is silent.
		began := time.Now()
		storetest.Must(t, workers.Take(1, &batch))
		if took := time.Since(began); len(batch.Leases) > 0 || took >= 2*remote.Patience {
			t.Fatalf("the first call gets %v after %v", batch.Leases, took)
		}
		for range 5 {
			began := time.Now()
			_, err := master.Append(t.Context(), &message.Message{Topic: topic, QueueID: queues})
			storetest.Must(t, err)
			waitfor.Call(t, "the message", func(ctx context.Context) error { return workers.Pull(ctx, 1, &batch) })
			storetest.Must(t, workers.Ack(t.Context(), batch.Leases...))
			if took := time.Since(began); batch.Leases[0].QueueID != queues || took > remote.Patience {
				t.Fatalf("the worker gets %v after %v", batch.Leases, took)
			}
		}
	})
}

func TestAbsentSourceKeepsTheTrimmedSegmentsThatItLacks(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, archive := newPair(t, smallSegments)
		archive.options.Replication.Listen = "" // so a master that restarts does not expect it as a slave
		master.with(keeping(50)).open().fill("old", 10)
		archive.open().follows(master)
		time.Sleep(exchange)
		archive.close()
		time.Sleep(exchange)
		master.fill("trimmed", filled)
		storetest.Must(t, master.Trim(t.Context(), topic, 0, 10+filled))
		master.close()
		master.open().fill("new", 1)
		time.Sleep(exchange)
		if master.retains(); master.Store().Stats().Min > 0 {
			t.Errorf("the log begins at %d", master.Store().Stats().Min)
		}
		_, err := master.GiveUpSource(t.Context(), "b")
		storetest.Must(t, err)
		if master.retains(); master.Store().Stats().Min == 0 {
			t.Error("the segments stay for a source that was given up")
		}
	})
}

func TestAnswersThatNeedAnAbsentSourceFail(t *testing.T) {
	calls := map[string]func(context.Context, *member) error{
		"search by time": func(ctx context.Context, m *member) error {
			_, err := m.Store().OffsetByTime(ctx, topic, 0, 1, consumequeue.Lower)
			return err
		},
		"start at a time": func(ctx context.Context, m *member) error {
			start := node.StartAt(time.UnixMilli(1))
			request := node.PullRequest{Topic: topic, Group: group, Offset: node.Committed, Start: start}
			return m.tryPull(ctx, request).err
		},
		"start at the beginning": func(ctx context.Context, m *member) error {
			return m.tryPull(ctx, node.PullRequest{Topic: topic, Group: group, Offset: node.Committed, Stay: true}).err
		},
	}
	bubble.Each(t, calls, func(t *testing.T, call func(context.Context, *member) error) {
		master, slave, _ := openHistory(t, 1)
		slave.close()
		limited, cancel := context.WithTimeout(t.Context(), absence)
		defer cancel()
		err := call(limited, master)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), `"b"`) {
			t.Errorf("the call returns %v", err)
		}
		if offset, found, _ := master.Offset(t.Context(), topic, group, 0); found {
			t.Errorf("the group has got the offset %d", offset)
		}
	})
}

func TestCloseEndsTheWaitForASource(t *testing.T) {
	bubble.Each(t, map[string]bool{"leading": false, "starting": true}, func(t *testing.T, isStarting bool) {
		master, slave, _ := openHistory(t, 1)
		slave.close()
		if isStarting { // without its state file it waits for the slave before it leads
			master.close()
			storetest.Must(t, os.Remove(layout.Store(master.dir).State()))
			if role := master.open().Status().Role; role != node.Starting {
				t.Fatalf("the master is %s", role)
			}
		}
		searched := bubble.Waiting(t, func() error {
			_, err := master.Store().OffsetByTime(t.Context(), topic, 0, 1, consumequeue.Lower)
			return err
		})
		time.Sleep(absence)
		master.close()
		if err := waitfor.Receive(t, "the end of the search", searched); !errors.Is(err, warmlog.ErrClosed) {
			t.Errorf("the search returns %v", err)
		}
	})
}

func TestDeposedMasterStoresNoBeginning(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := openRecipe(t)
		r.archive.close()
		request := node.PullRequest{Topic: topic, Group: group, Offset: node.Committed, Stay: true}
		pulled := bubble.Waiting(t, func() error { return r.master.tryPull(t.Context(), request).err })
		r.master.follows(r.promoteStandby())
		if err := waitfor.Receive(t, "the end of the pull", pulled); !errors.Is(err, warmlog.ErrRole) {
			t.Errorf("the pull returns %v", err)
		}
		if offset, found, _ := r.master.Offset(t.Context(), topic, group, 0); found {
			t.Errorf("the group has got the offset %d", offset)
		}
	})
}

func TestTrimByOffsetNeedsNoSource(t *testing.T) {
	bubble.Each(t, duringAbsence, func(t *testing.T, mishap func(*recipe) *member) {
		r := openRecipe(t)
		r.master.commit(0)
		r.archive.close()
		for _, below := range []int64{100, 700, 300} {
			storetest.Must(t, r.master.Trim(t.Context(), topic, 0, below))
		}
		r.standby.follows(r.master)
		r.standby.hasOffset(0)
		master := mishap(r)
		waitfor.Call(t, "the master", master.Ready)
		master.hasLag(historyMessages - 700)

		r.archive.returnsTo(master)
		master.skipsTo(699, 700)
		storetest.Must(t, storetest.Check(&master.getOnce(700).Records()[0], topic, 0, 700))
		if first, _, err := r.archive.Store().QueueBounds(t.Context(), topic, 0); first != 700 {
			t.Errorf("the queue begins at %d in the archive: %v", first, err)
		}
		found, err := r.archive.Store().FindByKey(t.Context(), warmlog.KeyQuery{Topic: topic, Key: key(699)})
		if err != nil || len(found.Offsets) > 0 {
			t.Errorf("the archive finds a trimmed message: %+v, %v", found, err)
		}
	})
}

func TestTrimsAndDeletionsOutlastTheirRecordsWhileTheSourceIsAbsent(t *testing.T) {
	type change struct {
		apply func(*recipe)
		lag   int64
	}
	trim := func(below int64) change {
		return change{func(r *recipe) {
			storetest.Must(r.master.t, r.master.Trim(r.master.t.Context(), topic, 0, below))
		}, historyMessages - below}
	}
	bubble.Each(t, map[string]change{
		"trim in the history": trim(700),
		"trim in the log":     trim(historyMessages - 5),
		"deletion": {func(r *recipe) { // the source has reported a beginning that the new messages do not reach
			storetest.Must(r.master.t, r.master.DeleteTopic(r.master.t.Context(), topic))
			r.master.fill("new", 20)
			storetest.Must(r.master.t, r.master.Reset(topic, group, 0, 0))
		}, 20},
	}, func(t *testing.T, c change) {
		r := openRecipe(t)
		r.archive.keepSegments(15)
		r.master.commit(0)
		time.Sleep(exchange)
		r.archive.close()
		c.apply(r)
		r.master.pushesOut(r.standby)
		r.master.hasLag(c.lag)
		r.master.close()
		r.master.open().hasLag(c.lag)
	})
}

func TestLagsFollowTheDeletionsOfASource(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := openRecipe(t)
		r.master.commit(0)
		r.master.hasLag(historyMessages)
		first := r.archive.keepSegments(10)
		time.Sleep(exchange)
		r.archive.close()
		r.master.close()
		for _, m := range []*member{r.master.open(), r.standby} {
			m.hasLag(historyMessages - first)
		}
	})
}

func TestLagsAskASlaveThatIsNoSource(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := newPair(t, smallSegments, keeping(4))
		slave.with(keeping(6))
		master.open()
		slave.open().supplies(master)
		master.spread(1, historyMessages)
		master.commit(0)
		slave.follows(master)
		master.retains()
		first := slave.keepSegments(6)
		time.Sleep(exchange)
		if sources := master.Status().Sources; len(sources) > 0 {
			t.Errorf("the sources are %v", sources)
		}
		master.hasLag(historyMessages - first)
	})
}

func TestQueueWithoutOlderMessagesNeedsNoSource(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := openRecipe(t)
		r.master.pushesOut(r.standby, r.archive)
		r.master.pushesOut(r.standby, r.archive)
		r.archive.keepSegments(5)
		time.Sleep(exchange)
		r.archive.close()
		time.Sleep(absence)
		r.master.skipsTo(0, historyMessages)
		if r.master.absentSources() == "" {
			t.Error("the archive has no older messages of the other topic")
		}
	})
}

func TestTrimConsumedAndAgesReachTheHistory(t *testing.T) {
	type removal struct {
		limits warmlog.Retention
		first  int64
	}
	bubble.Each(t, map[string]removal{
		"consumed": {warmlog.Retention{TrimConsumed: []string{topic}}, 700},
		"age":      {warmlog.Retention{TopicMaxAge: map[string]time.Duration{topic: absence / 2}}, historyMessages},
	}, func(t *testing.T, c removal) {
		r := openRecipe(t)
		r.master.pushesOut(r.standby, r.archive)
		r.master.commit(700)
		c.limits.MaxBytes = smallSegment
		storetest.Must(t, r.master.Store().SetRetention(c.limits))
		waitfor.Equal(t, "the beginning at the archive", c.first, func() int64 {
			first, _, _ := r.archive.Store().QueueBounds(t.Context(), topic, 0)
			return first
		})
		r.archive.close()
		r.master.pushesOut(r.standby)
		time.Sleep(absence)
		end := r.master.Store().Stats().Written
		if time.Sleep(absence); r.master.Store().Stats().Written != end {
			t.Error("the master writes the trim again and again")
		}
	})
}

func TestRecordIsCorruptOnlyIfItIsSoAtEverySource(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, one := newPair(t, smallSegments)
		other := master.open().newSlave("c", smallSegments).open()
		other.supplies(master)
		master.leavesHistoryTo(one.open(), 1)
		other.supplies(master)
		time.Sleep(exchange)
		places := map[int64]int64{}
		places[10], places[500] = one.corrupt(10), other.corrupt(500)
		one.corrupt(900)
		other.corrupt(900)
		for _, offset := range []int64{10, 500} {
			storetest.Must(t, storetest.Check(&master.getOnce(offset).Records()[0], topic, 0, offset))
			v, err := parts.Of(master.Store()).History.Record(t.Context(), places[offset])
			storetest.Must(t, errors.Join(err, storetest.Check(&v, topic, 0, offset)))
		}
		if b := master.getOnce(900); len(b.Corrupt) != 1 || b.NextOffset != 901 {
			t.Errorf("%v, next %d: %v", b.Status, b.NextOffset, b.Corrupt)
		}
		other.close()
		time.Sleep(absence)
		master.waitsAt(10)
		storetest.Must(t, storetest.Check(&master.getOnce(11).Records()[0], topic, 0, 11))
		if cause := master.absentSources(); cause != "" {
			t.Errorf("the other source has the same log: %s", cause)
		}
	})
}

// corrupt flips a bit in the body of a message of queue 0.
func (m *member) corrupt(offset int64) (physical int64) {
	m.t.Helper()
	physical, _, err := m.Store().Locate(m.t.Context(), topic, 0, offset)
	storetest.Must(m.t, err)
	storetest.FlipInLog(m.t, m.dir, smallSegment, physical+500)
	return physical
}

// openCorrupt opens a master whose log is whole but for one record, after its slave has stopped.
func openCorrupt(t *testing.T, ofSlave ...setting) (master, slave *member) {
	master = newMember(t, "a", smallSegments, keeping(8)).open()
	slave = master.newSlave("b", append(ofSlave, smallSegments)...).open()
	master.spread(1, corruptLog)
	slave.supplies(master)
	time.Sleep(exchange)
	slave.close()
	master.corrupt(corruptOffset)
	master.close()
	waitfor.Call(t, "the master", master.open().Ready)
	return master, slave
}

const corruptOffset, corruptLog = 20, 100

func TestReadersOfACorruptRecordWaitForAnAbsentSource(t *testing.T) {
	bubble.Each(t, stayingReaders, func(t *testing.T, read stayingReader) {
		master, archive := openCorrupt(t)
		pulls := new(pullCounter)
		master.Store().Observe(pulls)
		received := newTally(t, 0)
		done := bubble.Waiting(t, func() error { return read(t.Context(), master, group, 1, received, corruptLog) })
		if time.Sleep(absence); len(done) > 0 || pulls.pulls.Load() > 10*int64(absence/time.Second) {
			t.Fatalf("the reader does not wait: %d pulls", pulls.pulls.Load())
		}
		if cause := master.absentSources(); !strings.Contains(cause, `"b"`) {
			t.Errorf("the condition is %q", cause)
		}
		archive.returnsTo(master)
		storetest.Must(t, waitfor.Receive(t, "all messages", done))
		waitfor.Equal(t, "the end of the condition", "", master.absentSources)
	})
}

func TestCorruptRecordIsSkippedOnceNoSourceCanHaveIt(t *testing.T) {
	bubble.Each(t, map[string]func(*testing.T) *member{
		"given up": func(t *testing.T) *member {
			master, _ := openCorrupt(t)
			_, err := master.GiveUpSource(t.Context(), "b")
			storetest.Must(t, err)
			return master
		},
		"corrupt there, too": func(t *testing.T) *member {
			master, archive := openCorrupt(t)
			physical, _, err := master.Store().Locate(t.Context(), topic, 0, corruptOffset)
			storetest.Must(t, err)
			storetest.FlipInLog(t, archive.dir, smallSegment, physical+600)
			archive.returnsTo(master)
			return master
		},
	}, func(t *testing.T, open func(*testing.T) *member) {
		master := open(t)
		var b getmessage.Batch
		defer b.Release()
		request := getmessage.Request{Topic: topic, Offset: corruptOffset}
		storetest.Must(t, master.Store().Get(t.Context(), &request, &b))
		if len(b.Corrupt) != 1 || b.NextOffset <= corruptOffset || master.absentSources() != "" {
			t.Errorf("%v, next %d: %v; %s", b.Status, b.NextOffset, b.Corrupt, master.absentSources())
		}
	})
}

func TestMessagesComeFromTheSourceThatStillHasThem(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, longer := newPair(t, smallSegments)
		shorter := master.open().newSlave("c", smallSegments).open()
		shorter.supplies(master)
		master.leavesHistoryTo(longer.open(), 1)
		shorter.supplies(master)
		first := shorter.keepSegments(10)
		time.Sleep(exchange)
		longer.close()
		time.Sleep(absence)
		master.waitsAt(first - 1)
		storetest.Must(t, storetest.Check(&master.getOnce(first).Records()[0], topic, 0, first))
		if p := shorter.pull(first - 1); p.Moved {
			t.Errorf("the other slave moves a consumer: %+v", p)
		}
		losses, err := master.SourceLoss(t.Context(), "b")
		if err != nil || len(losses) != 1 || losses[0].From != 0 || losses[0].To != first {
			t.Errorf("the loss is %+v, and the other source begins at %d; error: %v", losses, first, err)
		}
	})
}

func TestConditionNamesASourceWhoseFetchesHang(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := newPair(t, smallSegments)
		c := newCable(master, slave)
		master.open().leavesHistoryTo(slave.open(), 1)
		c.hold()
		master.waitsAt(5)
		waitfor.True(t, "the condition", func() bool { return strings.Contains(master.absentSources(), `"b"`) })
		c.release()
		waitfor.Equal(t, "its end", "", master.absentSources)
	})
}

func TestGivingASourceUpSaysWhatIsLostAndLasts(t *testing.T) {
	long.WithoutRace(t)
	bubble.Each(t, duringAbsence, func(t *testing.T, mishap func(*recipe) *member) {
		r, ctx := openRecipe(t), t.Context()
		r.master.commit(100)
		for _, name := range []string{"a", "b", "c", "unknown"} {
			if _, err := r.master.GiveUpSource(ctx, name); !errors.Is(err, warmlog.ErrInvalid) {
				t.Errorf("giving up %s: %v", name, err)
			}
		}
		r.archive.close()
		time.Sleep(exchange)
		if _, err := r.standby.GiveUpSource(ctx, "b"); !errors.Is(err, warmlog.ErrRole) {
			t.Errorf("giving up at a slave: %v", err)
		}
		want := []node.QueueLoss{{Topic: topic, To: r.first, Unread: map[string]int64{group: r.first - 100}}}
		for _, call := range []func(context.Context, string) ([]node.QueueLoss, error){
			r.master.SourceLoss, r.master.GiveUpSource,
		} {
			r.master.waitsAt(100)
			if losses, err := call(ctx, "b"); err != nil || !reflect.DeepEqual(losses, want) {
				t.Errorf("the loss is %+v, want %+v; error: %v", losses, want, err)
			}
		}
		master := mishap(r)
		waitfor.Call(t, "the master", master.Ready)
		first, _, err := master.Store().QueueBounds(ctx, topic, 0)
		storetest.Must(t, err)
		time.Sleep(absence)
		master.skipsTo(100, first)
		if cause := master.absentSources(); cause != "" || len(master.Status().Sources) > 0 {
			t.Errorf("the sources are %v: %s", master.Status().Sources, cause)
		}

		r.archive.returnsTo(master)
		time.Sleep(exchange)
		storetest.Must(t, storetest.Check(&master.getOnce(100).Records()[0], topic, 0, 100))
		r.archive.close()
		time.Sleep(absence)
		master.waitsAt(500)
	})
}

// unreadReports sums the messages in the warnings about unread ones.
type unreadReports struct {
	slog.Handler
	mu      sync.Mutex
	byGroup map[string]int64
}

func (u *unreadReports) Enabled(context.Context, slog.Level) bool { return true }
func (u *unreadReports) WithAttrs([]slog.Attr) slog.Handler       { return u }

func (u *unreadReports) Handle(_ context.Context, r slog.Record) error {
	if r.Message != "unread messages deleted" {
		return nil
	}
	values := map[string]slog.Value{}
	r.Attrs(func(a slog.Attr) bool {
		values[a.Key] = a.Value
		return true
	})
	u.mu.Lock()
	defer u.mu.Unlock()
	u.byGroup[values["group"].String()] += values["messages"].Int64()
	return nil
}

func (u *unreadReports) sum() map[string]int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.byGroup)
}

func TestSourceIsGivenUpForGoodOnAFullDisk(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a", smallSegments, keeping(1), onOwnDisk).open()
		archive := master.newSlave("b", smallSegments).open()
		first := master.leavesHistoryTo(archive, 1)
		archive.close()
		afterKill := func() *member {
			killed := newMember(t, "a", smallSegments, keeping(1))
			killed.dir = storetest.CopyRunning(t, master.dir)
			waitfor.Call(t, "the master", killed.open().Ready)
			time.Sleep(absence)
			return killed
		}
		storetest.FillDisk(t, master.Store(), filepath.Dir(master.dir))
		afterKill().waitsAt(5)

		_, err := master.GiveUpSource(t.Context(), "b")
		storetest.Must(t, err)
		afterKill().skipsTo(5, first)
	})
}

func TestOnlyTheLastCopyIsReportedAsUnread(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		reports := &unreadReports{Handler: slog.DiscardHandler, byGroup: map[string]int64{}}
		logs := func(m *member) { m.options.Logger = logtest.New(reports) }
		master := newMember(t, "a", smallSegments, keeping(1), logs).open()
		archive := master.newSlave("b", smallSegments, logs).open()
		standby := master.newSlave("c", smallSegments, keeping(1), logs).open()
		archive.follows(master)
		master.fill("old", filled)
		master.commit(0)
		time.Sleep(exchange)
		master.pushesOut(standby, archive)
		if got := reports.sum(); len(got) > 0 {
			t.Errorf("the archive has all messages, but the nodes report %v", got)
		}
		first := archive.keepSegments(7)
		if got := reports.sum()[group]; got != first {
			t.Errorf("the archive has deleted %d messages, and reports %d", first, got)
		}

		archive.close()
		time.Sleep(exchange)
		master.fill("never copied", 10)
		master.pushesOut()
		if got := reports.sum()[group] - first; got != 10 {
			t.Errorf("no node keeps 10 messages, and the master reports %d", got)
		}
	})
}

func TestSearchByKeySaysThatItHasNotSeenTheHistory(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := openRecipe(t)
		find := func(m *member, q warmlog.KeyQuery) *warmlog.KeyResult {
			found, err := m.Store().FindByKey(t.Context(), q)
			storetest.Must(t, err)
			return found
		}
		old := warmlog.KeyQuery{Topic: topic, Key: key(5)}
		if found := find(r.master, old); len(found.Offsets) > 0 || !found.More || !found.Unsearched {
			t.Errorf("the master finds %+v", found)
		}
		if found := find(r.archive, old); len(found.Offsets) != 1 || found.More {
			t.Errorf("the archive finds %+v", found)
		}
		old.From = time.Now().UnixMilli()
		for _, q := range []warmlog.KeyQuery{old, {Topic: "other", Key: "key"}} {
			if found := find(r.master, q); found.More {
				t.Errorf("%+v needs no older message, but the master finds %+v", q, found)
			}
		}
	})
}

func TestConsumerAtASourceGetsItsCorruptRecordFromAnotherOne(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, one := newPair(t, smallSegments)
		other := master.open().newSlave("c", smallSegments).open()
		other.supplies(master)
		master.leavesHistoryTo(one.open(), 1)
		other.supplies(master)
		one.corrupt(10) // either can be the keeper
		other.corrupt(500)
		time.Sleep(exchange)
		c := newConsumer(0, master, one, other)
		c.readTo(historyMessages)
		c.hasReceived(0, historyMessages)
		if !slices.Contains(c.reasons, node.Unserved) {
			t.Errorf("no slave has sent the consumer back: %v at %v", c.reasons, c.visited)
		}
	})
}
