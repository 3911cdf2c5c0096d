package node_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// archiving gives a node small limits, and a connection of its own to the bucket in a directory.
func archiving(dir string) setting {
	return func(m *member) { m.with(smallSegments, keeping(1)).options.Store.Archive.Bucket = buckettest.At(dir) }
}

func withoutBucket(m *member) { m.options.Store.Archive = warmlog.Archive{} }
func withoutLimits(m *member) { m.options.Store.Retention = warmlog.Retention{} }

func (m *member) bucket() *buckettest.Bucket {
	return m.options.Store.Archive.Bucket.(*buckettest.Bucket)
}

// archivedPair is a master and a slave with an archive.
type archivedPair struct {
	t             *testing.T
	master, slave *member
}

// fillArchived opens a pair whose queue 0 has [filled] messages, and has deleted none.
func fillArchived(t *testing.T, settings ...setting) *archivedPair {
	master, slave := openPair(t, append([]setting{archiving(t.TempDir())}, settings...)...)
	master.spread(1, filled)
	return &archivedPair{t, master, slave}
}

// openArchived opens a pair that has left most of those messages to the archive.
func openArchived(t *testing.T, settings ...setting) *archivedPair {
	return fillArchived(t, settings...).settle()
}

func (p *archivedPair) both() []*member { return []*member{p.master, p.slave} }

// settle archives the log, and applies the limits.
func (p *archivedPair) settle() *archivedPair {
	p.t.Helper()
	waitfor.Call(p.t, "the upload", p.master.Store().FlushArchive)
	p.slave.follows(p.master)
	p.slave.retains()
	p.master.retains()
	if first, _, err := parts.Of(p.master.Store()).LocalBounds(p.t.Context(), topic, 0); first < filled/2 {
		p.t.Fatalf("the queue begins at %d in the log: %v, %v", first, err, p.master.Store().Stats().Conditions)
	}
	time.Sleep(exchange)
	return p
}

func (p *archivedPair) restartSlave(settings ...setting) {
	p.slave.close()
	p.slave.with(settings...).open().follows(p.master)
}

func (p *archivedPair) restart() {
	p.master.close()
	p.slave.close()
	p.master.open()
	p.slave.open().follows(p.master)
}

func (p *archivedPair) replaceSlave() {
	p.slave.close()
	p.slave = p.master.newSlave("c", archiving(p.master.bucket().Dir)).open()
	p.slave.follows(p.master)
}

func (p *archivedPair) failOver() {
	p.master.close()
	if p.master.options.Replication.Lease == nil {
		storetest.Must(p.t, p.slave.Promote(p.t.Context(), true))
	}
	p.master, p.slave = p.slave, p.master
	waitfor.True(p.t, "the new master", p.master.Replication().IsMaster)
	p.slave.open().follows(p.master)
	waitfor.Call(p.t, "the new master", p.master.Ready)
}

// deliversFrom checks that all readers get the messages from an offset on.
func (p *archivedPair) deliversFrom(first int64) {
	t := p.t
	t.Helper()
	for _, nodes := range [][]*member{{p.master, p.slave}, {p.slave, p.master}} {
		for _, offset := range []int64{node.Committed, 0, first} {
			c := newConsumer(offset, nodes...)
			c.readTo(filled)
			if c.hasReceived(first, filled); len(c.visited) > 4 || offset == first && c.moves > 0 {
				t.Errorf("a consumer from %d on has visited %v, and was moved %d times", offset, c.visited, c.moves)
			}
		}
	}
	for name, read := range stayingReaders {
		waitfor.Call(t, name, func(ctx context.Context) error {
			return read(ctx, p.master, strings.ReplaceAll(name, " ", "-"), 1, newTally(t, first), filled-first)
		})
	}
}

// archivedGroups are the ways in which a pair can have come to its archive.
var archivedGroups = map[string]func(*testing.T) *archivedPair{
	"plain":                         after(nil),
	"restart":                       after(nil, (*archivedPair).restart),
	"fail-over":                     after(nil, (*archivedPair).failOver),
	"fail-over with acks":           after([]setting{synchronous}, (*archivedPair).failOver),
	"election":                      after([]setting{elected}, (*archivedPair).failOver),
	"empty node":                    after(nil, (*archivedPair).replaceSlave),
	"empty node is promoted":        after(nil, (*archivedPair).replaceSlave, (*archivedPair).failOver),
	"no reads at slaves":            after([]setting{func(m *member) { m.options.NoSlaveRead = true }}),
	"slave without a bucket":        after(nil, func(p *archivedPair) { p.restartSlave(withoutBucket) }),
	"slave that is cut off":         after(nil, func(p *archivedPair) { p.slave.bucket().Set(buckettest.Down) }),
	"history slave":                 besideSlave(withoutLimits),
	"longer slave":                  besideSlave(keeping(3)),
	"longer slave without a bucket": besideSlave(keeping(3), withoutBucket),
	"longer slave that is cut off":  besideSlave(keeping(3), func(m *member) { m.bucket().Set(buckettest.Hang) }),
	"fail-over before the upload": func(t *testing.T) *archivedPair {
		p := fillArchived(t, synchronous, func(m *member) { m.bucket().Set(buckettest.Down) })
		p.master.retains()
		p.slave.retains()
		p.failOver()
		p.master.bucket().Set(nil)
		p.slave.bucket().Set(nil)
		return p.settle()
	},
	"fail-over that loses uploaded messages": func(t *testing.T) *archivedPair {
		p := openArchived(t)
		p.slave.close()
		p.master.fill("lost", filled)
		waitfor.Call(t, "the upload", p.master.Store().FlushArchive)
		p.master.retains()
		p.master.close()
		p.slave.open()
		p.failOver()
		return p.settle()
	},
}

func after(settings []setting, events ...func(*archivedPair)) func(*testing.T) *archivedPair {
	return func(t *testing.T) *archivedPair {
		p := openArchived(t, settings...)
		for _, event := range events {
			event(p)
		}
		return p
	}
}

func besideSlave(settings ...setting) func(*testing.T) *archivedPair {
	return func(t *testing.T) *archivedPair {
		p := fillArchived(t)
		p.restartSlave(settings...)
		return p.settle()
	}
}

func TestEachReaderOfAGroupGetsTheArchive(t *testing.T) {
	long.Slow(t)
	bubble.Each(t, archivedGroups, func(t *testing.T, open func(*testing.T) *archivedPair) { open(t).deliversFrom(0) })
}

func TestEachReaderOfAGroupFollowsATrimOfTheArchive(t *testing.T) {
	long.Test(t)
	bubble.Each(t, archivedGroups, func(t *testing.T, open func(*testing.T) *archivedPair) {
		p := open(t)
		p.master.commit(0)
		p.master.hasLag(filled)
		storetest.Must(t, p.master.Trim(t.Context(), topic, 0, 50))
		p.master.hasLag(filled - 50)
		p.slave.follows(p.master)
		p.deliversFrom(50)
	})
}

func TestRemovalsFromTheArchiveOutlastTheirRecordsAndTheirNodes(t *testing.T) {
	long.Slow(t)
	bubble.Each(t, map[string]func(*member) (first int64){
		"trim": func(m *member) int64 {
			storetest.Must(m.t, m.Trim(m.t.Context(), topic, 0, 50))
			return 50
		},
		"consumed": func(m *member) int64 {
			m.commit(70)
			limits := m.options.Store.Retention
			limits.TrimConsumed = []string{topic}
			storetest.Must(m.t, m.Store().SetRetention(limits))
			waitfor.Equal(m.t, "the trim", 70, func() int64 {
				m.retains()
				return m.getOnce(0).MinOffset
			})
			return 70
		},
		"deletion": func(m *member) int64 {
			storetest.Must(m.t, m.DeleteTopic(m.t.Context(), topic))
			m.fill("deleted", filled)
			waitfor.Call(m.t, "the upload", m.Store().FlushArchive)
			storetest.Must(m.t, m.DeleteTopic(m.t.Context(), topic))
			m.spread(1, filled)
			return 0
		},
	}, func(t *testing.T, remove func(*member) int64) {
		p := openArchived(t)
		first := remove(p.master)
		p.master.pushesOut(p.slave)
		p.settle().replaceSlave()
		p.failOver()
		p.deliversFrom(first)
	})
}

func TestGroupsBeginAndContinueInTheArchive(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, archiving(t.TempDir()))
		master.fill("early", 100)
		saved := warmlog.Position{}.After(&master.get(9).Records()[0])
		time.Sleep(time.Second)
		request := node.PullRequest{Topic: topic, Group: group, Offset: node.Committed, Start: node.StartAt(time.Now())}
		master.fill("late", filled-100)
		p := (&archivedPair{t, master, slave}).settle()
		storetest.Must(t, master.tryPull(t.Context(), request).err)
		for _, m := range p.both() {
			m.hasOffset(100)
			m.hasLag(filled - 100)
			for item, err := range m.Store().FollowFrom(t.Context(), topic, 0, saved) {
				if err != nil || item.Next != 11 {
					t.Errorf("the reader continues before %d: %v", item.Next, err)
				}
				break
			}
		}
		storetest.Must(t, master.Reset(topic, group, 0, 5))
		slave.hasOffset(5)
		master.close()
		slave.losesMaster()
		c := newConsumer(node.Committed, slave)
		c.readTo(filled)
		c.hasReceived(5, filled)
	})
}

func TestPullAtTheBeginningOfTheLogGivesAGroupNoOffset(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := openArchived(t).master
		master.pull(master.get(filled - 1).MinOffset)
		master.reads(readByPull, 1, 0, filled)
	})
}

func TestReaderAtTheBeginningOfTheLogUndoesNoResetIntoTheArchive(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := openArchived(t).master
		first := master.get(filled - 1).MinOffset
		master.commit(first)
		storetest.Must(t, master.Reset(topic, group, 0, 5))
		if err := master.Commit(topic, group, 0, master.get(first).NextOffset); !errors.Is(err, warmlog.ErrMoved) {
			t.Errorf("the stale commit returns %v", err)
		}
	})
}

func TestReadersOfAGroupWaitForTheBucket(t *testing.T) {
	long.Slow(t)
	faults := map[string]buckettest.Fault{"down": buckettest.Down, "hangs": buckettest.Hang}
	bubble.Each(t, faults, func(t *testing.T, fault buckettest.Fault) {
		p := openArchived(t)
		p.master.bucket().Set(fault)
		p.slave.bucket().Set(fault)
		p.restart()
		var readers []<-chan error
		for name, read := range stayingReaders {
			readers = append(readers, bubble.Waiting(t, func() error {
				return read(t.Context(), p.master, strings.ReplaceAll(name, " ", "-"), 1, newTally(t, 0), filled)
			}))
		}
		c := newConsumer(5, p.slave, p.master)
		c.wait = time.Second
		for pulls, began := 0, time.Now(); time.Since(began) < absence/4; pulls++ {
			if c.step(); c.offset != 5 || pulls > 200 {
				t.Fatalf("after %d pulls the consumer is at %d", pulls, c.offset)
			}
		}
		p.master.bucket().Set(nil)
		p.slave.bucket().Set(nil)
		for _, done := range readers {
			storetest.Must(t, waitfor.Receive(t, "all messages", done))
		}
		c.readTo(filled)
		c.hasReceived(5, filled)
	})
}

func TestArchiveAndHistorySlaveStandInForEachOther(t *testing.T) {
	long.Slow(t)
	eachObject := func(p *archivedPair, change func(path string)) {
		paths, _ := p.master.bucket().Files(p.t, "data/")
		for _, path := range paths {
			change(path)
		}
	}
	bubble.Each(t, map[string]func(*archivedPair){
		"absent slave": func(p *archivedPair) { p.slave.close() },
		"bucket down":  func(p *archivedPair) { p.master.bucket().Set(buckettest.Down) },
		"bucket hangs": func(p *archivedPair) { p.master.bucket().Set(buckettest.Hang) },
		"corrupt":      func(p *archivedPair) { eachObject(p, func(path string) { storetest.Flip(p.t, path, 60, 0) }) },
		"missing":      func(p *archivedPair) { eachObject(p, func(path string) { _ = os.Remove(path) }) },
	}, func(t *testing.T, mishap func(*archivedPair)) {
		p := besideSlave(withoutLimits)(t)
		mishap(p)
		time.Sleep(absence / 4)
		p.deliversFrom(0)
		start := node.StartAt(time.UnixMilli(1))
		waitfor.Call(t, "the search by time", func(ctx context.Context) error {
			request := node.PullRequest{Topic: topic, Group: "timed", Offset: node.Committed, Start: start}
			return p.master.tryPull(ctx, request).err
		})
		if cause := p.master.absentSources(); cause != "" {
			t.Errorf("the condition is %q", cause)
		}
	})
}

func TestCorruptRecordIsRepairedBeforeItsUpload(t *testing.T) {
	bubble.Each(t, map[string]bool{"connected slave": false, "absent slave": true}, func(t *testing.T, isAbsent bool) {
		p := fillArchived(t, func(m *member) { m.bucket().Set(buckettest.Down) })
		p.slave.follows(p.master)
		p.master.corrupt(corruptOffset)
		if isAbsent {
			p.slave.close()
		}
		p.master.bucket().Set(nil)
		if time.Sleep(absence / 2); isAbsent {
			p.slave.open()
		}
		p.settle().master.reads(readByConsume, 1, 0, filled)
	})
}

func TestManyCallersReadTheArchiveAtBothNodes(t *testing.T) {
	long.Slow(t)
	bubble.Run(t, func(t *testing.T) {
		const callers = 64
		p := openArchived(t)
		ctx, cancel := context.WithTimeout(t.Context(), waitfor.Limit)
		defer cancel()
		storetest.Must(t, tasks.Each(callers, callers, func(i int) error {
			var b getmessage.Batch
			defer b.Release()
			r := node.PullRequest{Topic: topic, Group: fmt.Sprint("g", i%7), Offset: int64(i)}
			for received := newTally(t, r.Offset); r.Offset < filled; received.add(b.Records()) {
				result, err := p.both()[i%2].Pull(ctx, r, &b)
				if r.Offset = result.NextOffset; err != nil || result.Moved {
					return errors.Join(err, fmt.Errorf("caller %d gets %+v", i, result))
				}
			}
			return nil
		}))
	})
}

func TestRocketMQProtocolCarriesNoLogWithAnArchive(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		rocketMQ := func(m *member) { m.options.Replication.Protocol = replication.RocketMQ }
		p := openArchived(t)
		p.slave.close()
		p.slave.with(rocketMQ).open()
		empty := p.master.newSlave("c", smallSegments, rocketMQ).open()
		for _, m := range p.both() {
			waitfor.State(t, "the refusal", func() (string, bool) {
				faults := fmt.Sprint(m.Status().Replication.Faults)
				return faults, strings.Contains(faults, "has an archive")
			})
		}
		if end := empty.Store().Stats().Written; end > 0 {
			t.Errorf("the slave has the log up to %d", end)
		}
	})
}

func TestGroupOfASecondMasterSkipsNoArchivedMessage(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		former, master := openPair(t, archiving(t.TempDir()))
		former.fill("common", 20)
		former.commit(10)
		waitfor.Call(t, "the upload", former.Store().FlushArchive)
		master.follows(former)
		master.hasOffset(10)
		master.close()
		former.fill("lost", 80)
		former.commit(100)
		former.close()
		storetest.Must(t, master.open().Promote(t.Context(), true))
		master.fill("kept", filled)
		waitfor.Call(t, "the upload", master.Store().FlushArchive)
		master.retains()
		former.open().follows(master)
		time.Sleep(exchange)
		for _, m := range []*member{master, former} {
			if offset := m.offset(); offset < 10 || offset > 20 {
				t.Errorf("the group is at %d, and the logs have parted at 20", offset)
			}
		}
	})
}

func TestOnlyASourceThatStartsOverKeepsArchivedMessages(t *testing.T) {
	bubble.Each(t, map[string]bool{"source": true, "ordinary slave": false}, func(t *testing.T, isSource bool) {
		p := fillArchived(t)
		if isSource {
			p.restartSlave(withoutLimits)
		}
		p.settle().slave.close()
		for range 3 {
			p.master.fillOther(2)
			waitfor.Call(t, "the upload", p.master.Store().FlushArchive)
			p.master.retains()
		}
		p.slave.with(withoutLimits).open().follows(p.master) // a limit for the disk would not foresee a deletion either
		time.Sleep(absence / 4)
		if faults := fmt.Sprint(p.slave.Status().Replication.Faults); strings.Contains(faults, "history") != isSource {
			t.Errorf("the slave has the faults %s", faults)
		}
		p.deliversFrom(0)
	})
}

// KeepUnread keeps no archived segment in the log, so it must not fill the disk with them in quarantine either.
func TestSourceThatStartsOverKeepsNoArchivedMessagesForAGroup(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := fillArchived(t)
		p.restartSlave(keeping(4), func(m *member) { m.options.Store.Retention.KeepUnread = true })
		p.master.commit(0)
		p.settle().slave.hasOffset(0)
		if !parts.Of(p.slave.Store()).Queues.Sources().IsSource() {
			t.Fatal("the slave is no source")
		}
		p.slave.close()
		for range 3 {
			p.master.fillOther(2)
			waitfor.Call(t, "the upload", p.master.Store().FlushArchive)
			p.master.retains()
		}
		p.slave.open().follows(p.master)
		time.Sleep(absence / 4)
		if faults := fmt.Sprint(p.slave.Status().Replication.Faults); strings.Contains(faults, "history") {
			t.Errorf("the slave has the faults %s", faults)
		}
		p.deliversFrom(0)
	})
}

func TestEmptyNodeSkipsNoLogBeforeItHasSavedTheHead(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := openArchived(t)
		p.slave.close()
		p.slave = p.master.newSlave("c", archiving(p.master.bucket().Dir))
		p.master.close()
		obstacle := layout.Store(p.slave.open().dir).Archive()
		storetest.Must(t, os.Mkdir(obstacle, 0o755))
		p.master.open()
		if time.Sleep(absence / 4); p.slave.Store().Stats().Min > 0 {
			t.Error("the log begins after the archive, of which the node does not know")
		}
		storetest.Must(t, os.Remove(obstacle))
		p.slave.follows(p.master)
		p.deliversFrom(0)
	})
}

func TestTopicThatExpiresInTheArchiveExpiresAtALongerSlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const age = time.Minute
		p := fillArchived(t, func(m *member) {
			m.options.Store.Retention.TopicMaxAge = map[string]time.Duration{"brief": age}
		})
		p.restartSlave(withoutLimits)
		storetest.Append(t, p.master.Store(), "brief", 0, 0, 3)
		p.master.fill("later", filled)
		p.settle()
		time.Sleep(age + time.Second)
		waitfor.Call(t, "the expiry in the archive", p.master.Store().FlushArchive)
		p.master.retains()
		p.hasBounds("brief", 3, 3)
	})
}

// hasBounds checks the bounds of queue 0 of a topic at both nodes, once the slave has the log of the master.
func (p *archivedPair) hasBounds(topic string, wantFirst, wantEnd int64) {
	p.t.Helper()
	p.slave.follows(p.master)
	for _, m := range p.both() {
		if first, end, err := m.Store().QueueBounds(p.t.Context(), topic, 0); first != wantFirst || end != wantEnd {
			p.t.Errorf("%s has the messages from %d to %d: %v", m.self().Name, first, end, err)
		}
	}
}

func TestAgeOfATopicAppliesAtALongerSlaveWhileTheLogOfTheMasterIsYoung(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const age = time.Minute
		p := fillArchived(t, func(m *member) {
			m.options.Store.Retention.TopicMaxAge = map[string]time.Duration{"brief": age}
		})
		p.restartSlave(withoutLimits)
		storetest.Append(t, p.master.Store(), "brief", 0, 0, 3)
		p.settle()
		time.Sleep(age / 2)
		storetest.Append(t, p.master.Store(), "brief", 0, 3, 2)
		p.master.fill("later", filled)
		p.settle()
		time.Sleep(age/2 + time.Second)
		waitfor.Call(t, "the expiry in the archive", p.master.Store().FlushArchive)
		p.hasBounds("brief", 3, 5)
	})
}

func TestLimitsTrimMessagesThatOnlyALongerSlaveStillShows(t *testing.T) {
	bubble.Each(t, map[string]func(*member){
		"consumed": func(m *member) {
			storetest.Must(m.t, m.Reset("brief", group, 0, 2))
			limits := m.options.Store.Retention
			limits.TrimConsumed = []string{"brief"}
			storetest.Must(m.t, m.Store().SetRetention(limits))
		},
		"count": func(m *member) {
			storetest.Must(m.t, m.ChangeTopic(m.t.Context(), "brief", func(topic *node.Topic) error {
				topic.MaxMessages = 1
				return nil
			}))
		},
	}, func(t *testing.T, limit func(*member)) {
		const grace = time.Minute
		p := fillArchived(t, func(m *member) { m.options.Store.Archive.Grace = grace })
		storetest.Append(t, p.master.Store(), "brief", 0, 0, 3)
		p.master.close()
		p.master.with(withoutLimits).open()
		p.slave.follows(p.master)
		p.master.fill("later", filled)
		waitfor.Call(t, "the upload", p.master.Store().FlushArchive)
		p.slave.follows(p.master)
		p.slave.retains()

		// The fail-over takes the trim back at the former master, but the archive has already applied it.
		p.slave.close()
		storetest.Must(t, p.master.Trim(t.Context(), "brief", 0, 2))
		waitfor.Call(t, "the trim in the archive", p.master.Store().FlushArchive)
		time.Sleep(3 * grace)
		p.master.close()
		p.slave.open()
		p.failOver()
		waitfor.Call(t, "the new archive", p.master.Store().FlushArchive)
		time.Sleep(exchange)

		limit(p.master)
		p.master.retains()
		p.slave.follows(p.master)
		storetest.Must(t, p.slave.Store().Dispatch(t.Context()))
		q, _ := parts.Of(p.slave.Store()).Queues.Recorded().Find("brief", 0) // only a record lets it free the space
		if first, _, err := q.Bounds(t.Context()); first != 2 {
			t.Errorf("the slave has the messages from %d on: %v", first, err)
		}
	})
}
