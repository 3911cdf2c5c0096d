package tables

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/testing/allocs"
)

// scene is a table whose group g is at offset 5 of orders/0, and is then moved. It implements positions.Queues for a
// queue that ends at 20.
type scene struct {
	*Consumers
	t       *testing.T
	clock   time.Time
	queue   generation.History
	deleted int64 // the physical offset of the last deletion
	logMin  int64
	end     int64 // of the queue
	isSlave bool
}

var sceneKey = positions.Key{Topic: "orders", Group: "g"}

func newScene(t *testing.T, hasNode bool) *scene {
	s := &scene{Consumers: NewConsumers(nil), t: t, clock: time.Now(), end: 20}
	s.now = func() time.Time { return s.clock }
	s.queue.Begin("orders", 0)
	if hasNode {
		s.SetQueues(s)
	}
	s.enterEpoch(1, nil)
	s.Commit("orders", "g", 0, 5)
	s.wait()
	return s
}

func (s *scene) Generation(_ string, _ int32, known int64) int64 { return max(known, s.deleted) }
func (s *scene) NewGeneration(string, int32) int64               { return max(s.logMin, s.deleted) }
func (*scene) LacksEnd(int64) bool                               { return false }
func (s *scene) EndBelow(_ string, _ int32, offset int64) (int64, bool) {
	return s.end, offset > s.end && !s.isSlave
}

func (s *scene) read(from, to int64) { s.Read(s.queue.Present(), from, to) }
func (s *scene) ask()                { s.Ask(sceneKey) }
func (s *scene) wait()               { s.clock = s.clock.Add(returnPeriod) }

// get reads from the store with the name of the group.
func (s *scene) get(from, to int64) {
	s.ReadBy(sceneKey, s.queue.Present(), positions.Read{From: from, To: to})
}

// pull reads up to an offset, unless the consumer is moved. It returns where the consumer continues.
func (s *scene) pull(from, to int64) int64 {
	if at := s.Resume("orders", "g", 0, from); at != from {
		return at
	}
	s.ReadBy(sceneKey, s.queue.Present(), positions.Read{From: from, To: to, IsPull: true})
	return to
}

func (s *scene) pullLeadsTo(from, to, want int64) {
	s.t.Helper()
	if at := s.pull(from, to); at != want {
		s.t.Errorf("the pull at %d leads to %d, want %d", from, at, want)
	}
}

// copied returns a node with the same log that has loaded the file of this one.
func (s *scene) copied(isSlave bool) *scene {
	other := &scene{Consumers: NewConsumers(s.Offsets()), t: s.t, clock: s.clock, end: s.end, deleted: s.deleted}
	other.now, other.isSlave = func() time.Time { return other.clock }, isSlave
	other.queue.Begin("orders", 0)
	other.SetQueues(other)
	other.NoteLoss(s.lossIn)
	other.enterEpoch(s.epoch, s.ends)
	return other
}

// failOver begins an epoch that may have lost the messages from an offset on.
func (s *scene) failOver(at int64) {
	s.NoteLoss(s.epoch + 1)
	s.NoteLostGroups(true)
	s.handOver(at)
}

// handOver begins an epoch without a loss at an offset of the queue.
func (s *scene) handOver(at int64) {
	s.enterEpoch(s.epoch+1, func(string, int32, int64) (int64, bool) { return at, true })
}

func (s *scene) deleteQueue() {
	s.deleted += 100
	s.queue.End(0)
}

// commit checks the outcome of a commit, and that only Taken changes the offset.
func (s *scene) commit(offset int64, want positions.Outcome) {
	s.t.Helper()
	after := s.Groups("orders", 0)["g"]
	if want == positions.Taken {
		after = offset
	}
	outcome, _ := s.TryCommit(sceneKey, offset, true)
	if at := s.Groups("orders", 0)["g"]; outcome != want || at != after {
		s.t.Errorf("the commit of %d has the outcome %d and leaves %d, want %d and %d",
			offset, outcome, at, want, after)
	}
}

// losses move the group back, and return its new offset. A further commit is not the first one of an epoch.
var losses = map[string]func(*scene) int64{
	"fail-over": func(s *scene) int64 {
		s.failOver(2)
		s.commit(8, positions.Overtaken)
		return 2
	},
	"reset": func(s *scene) int64 {
		s.Reset("orders", "g", 0, 1)
		return 1
	},
	"reset at another node": func(s *scene) int64 {
		other := NewConsumers(s.Offsets())
		other.Reset("orders", "g", 0, 1)
		s.Merge(other.Offsets())
		return 1
	},
	"deleted queue": func(s *scene) int64 {
		s.deleteQueue()
		return 0
	},
	"deleted topic": func(s *scene) int64 {
		s.deleteQueue()
		s.DeleteTopic("orders")
		return 0
	},
}

// In each case the consumer has had the messages up to 15 in work.
func TestCommitCountsOnlyAsFarAsTheGroupHasReadSinceItsMove(t *testing.T) {
	for name, steps := range map[string]func(s *scene, to int64){
		"pulls": func(s *scene, to int64) {
			s.pullLeadsTo(15, 16, to)
			s.pullLeadsTo(to, 7, 7)
			s.commit(15, positions.Overtaken)
			s.commit(8, positions.Overtaken)
			s.commit(6, positions.Taken)
			s.pullLeadsTo(15, 16, 6)
			s.pullLeadsTo(7, 14, 14)
			s.commit(15, positions.Overtaken)
			s.commit(14, positions.Taken)
		},
		"reads the store": func(s *scene, to int64) {
			s.get(15, 16)
			s.commit(16, positions.Moved)
			s.get(0, 7)
			s.commit(15, positions.Moved)
			s.commit(7, positions.Taken)
		},
		"reads without its name": func(s *scene, to int64) {
			s.ask()
			s.read(to, 7)
			s.read(8, 16)
			s.commit(16, positions.Overtaken)
			s.commit(6, positions.Taken)
			s.read(7, 12)
			s.logMin = 1000 // segments expire
			s.commit(13, positions.Moved)
			s.commit(12, positions.Taken)
		},
		"is refused and reads without its name": func(s *scene, to int64) {
			s.get(15, 15)
			s.commit(9, positions.Moved)
			s.read(to, 12)
			s.commit(9, positions.Taken)
		},
		"another reader has no name": func(s *scene, to int64) {
			s.read(to, 20)
			s.commit(15, positions.Overtaken)
			s.pull(to, to)
			s = s.copied(false)
			s.read(to, 20)
			s.Commit("orders", "g", 0, 15)
			s.commit(15, positions.Moved)
		},
		"a question is no read": func(s *scene, _ int64) {
			s.ask()
			s.wait()
			s.commit(3, positions.Overtaken)
		},
		"reaches the end": func(s *scene, to int64) {
			s.end = 9
			s.pull(to, 9)
			s.end = 20
			if to == 2 { // only the fail-over leaves the former offset unknown
				s.commit(12, positions.Taken)
				s.pullLeadsTo(18, 19, 19)
				return
			}
			s.commit(12, positions.Overtaken)
			s.pullLeadsTo(18, 19, to)
		},
		"the end of a slave is no end": func(s *scene, to int64) {
			s.end, s.isSlave = 9, true
			s.pull(to, 9)
			s.commit(15, positions.Overtaken)
		},
		"restarts": func(s *scene, to int64) {
			s.pull(to, 7)
			s = s.copied(false)
			s.commit(15, positions.Overtaken)
			s.commit(7, positions.Taken)
			s.pullLeadsTo(15, 16, 7)
		},
		"loses its reads in a fail-over": func(s *scene, to int64) {
			s.pull(to, 12)
			s.failOver(6)
			s.pull(to, 4)
			s.commit(7, positions.Overtaken)
			s.commit(6, positions.Taken)
		},
		"keeps its guard in a hand-over": func(s *scene, to int64) {
			s.pull(to, 7)
			s.handOver(20)
			s.commit(15, positions.Overtaken)
			s.pullLeadsTo(15, 16, to)
			s.commit(7, positions.Taken)
		},
		"reads at a slave": func(s *scene, to int64) {
			slave := s.copied(true)
			slave.pull(to, 7)
			s.Merge(slave.Offsets())
			slave.pull(7, 9)
			s.commit(9, positions.Overtaken) // it is ahead of the report
			s.pullLeadsTo(9, 12, 12)
			s.Merge(slave.Offsets())
			if outcome, at := s.TryCommit(sceneKey, 15, true); outcome != positions.Overtaken || at != 9 {
				s.t.Errorf("the next commit has the outcome %d, and leaves %d instead of the last one", outcome, at)
			}
			s.commit(12, positions.Taken)
		},
		"only seems to read at a slave": func(s *scene, to int64) {
			slave := s.copied(true)
			slave.pull(to, 7)
			s.Merge(slave.Offsets())
			s.pullLeadsTo(15, 16, 16)
			s.commit(16, positions.Overtaken)
			s.clock = s.clock.Add(maxReportDelay)
			s.pullLeadsTo(16, 17, to)
		},
		"meets a node without guards": func(s *scene, to int64) {
			s.pull(to, 7)
			for _, offset := range []int64{6, 4} { // the second commit raises the stamp there
				e := s.Find(func(positions.Entry) bool { return true })[0]
				if offset < e.Offset {
					e.Stamp++
				}
				e.Offset = offset
				s.Apply(positions.Changes{Entries: []positions.Entry{e}}, nil)
				s.commit(15, positions.Overtaken)
			}
		},
		"a slave of RocketMQ has the stale offset": func(s *scene, to int64) {
			s.pull(to, 7)
			s.Merge(&Offsets{Table: map[Key]map[int32]int64{"orders@g": {0: 15}}})
			s.pullLeadsTo(15, 16, to)
		},
		"results": func(s *scene, to int64) {
			s.pull(to, 7)
			for end, want := range map[int64]positions.Outcome{7: positions.Taken, 15: positions.Moved} {
				if _, outcome := s.Propose(sceneKey, to, end, false, false); outcome != want {
					s.t.Errorf("the outcome up to %d is %d, want %d", end, outcome, want)
				}
			}
		},
	} {
		for event, lose := range losses {
			t.Run(name+"/"+event, func(t *testing.T) {
				s := newScene(t, true)
				s.pull(5, 15)
				steps(s, lose(s))
			})
		}
	}
}

func TestGuardEndsAtTheFormerOffset(t *testing.T) {
	for event, lose := range losses {
		s := newScene(t, true)
		s.pull(5, 15)
		s.pull(lose(s), 15)
		want := positions.Taken
		if event == "fail-over" || event == "reset at another node" { // that node has not seen the reads
			want = positions.Overtaken
		}
		t.Log(event)
		s.commit(18, want)
	}
}

// The slave has not seen the reads, so it does not know the former offset.
func TestDoubtOfAnotherNodeEndsNoGuardAtTheEndOfTheQueue(t *testing.T) {
	master := newScene(t, true)
	master.pull(5, 15)
	slave := master.copied(true)
	for _, s := range []*scene{master, slave} {
		losses["deleted topic"](s)
		s.pull(0, 0)
	}
	master.Merge(slave.Offsets())
	master = master.copied(false)
	master.end = 9
	master.pull(0, 9)
	master.commit(9, positions.Taken)
	master.end = 20
	master.commit(15, positions.Overtaken)
	master.pull(9, 15)
	master.commit(18, positions.Taken)
}

func TestFirstCommitOfAnUnknownGroupAfterALoss(t *testing.T) {
	for name, steps := range map[string]func(s *scene){
		"has read nothing": func(s *scene) {
			s.commit(15, positions.Moved)
			s.pullLeadsTo(15, 16, 0)
		},
		"is at the end":     func(s *scene) { s.commit(20, positions.Taken) },
		"is beyond the end": func(s *scene) { s.commit(21, positions.Beyond); s.commit(15, positions.Moved) },
		"is at a slave":     func(s *scene) { s.isSlave = true; s.commit(20, positions.Moved) },
		"has pulled":        func(s *scene) { s.pull(10, 15); s.commit(15, positions.Taken) },
		"has popped":        func(s *scene) { s.Passed(sceneKey, 15); s.commit(15, positions.Taken) },
		"has pulled less": func(s *scene) {
			s.pull(0, 7)
			s.Begin(sceneKey, 0)
			s.commit(15, positions.Overtaken)
			s.commit(7, positions.Taken)
		},
		"reads again without its name": func(s *scene) {
			s.commit(15, positions.Moved)
			s.read(0, 15)
			s.commit(15, positions.Taken)
		},
		"has results": func(s *scene) {
			if _, outcome := s.Propose(sceneKey, 10, 15, false, false); outcome != positions.Moved {
				s.t.Errorf("the outcome is %d", outcome)
			}
		},
		"is set by a tool": func(s *scene) {
			if !s.IsAdministered(sceneKey, 15, 0) {
				s.t.Error("the commit is no reset")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, true)
			s.DeleteGroup("g")
			s.failOver(5)
			steps(s)
		})
	}
}

func TestHandOverGuardsNoGroup(t *testing.T) {
	s := newScene(t, true)
	s.handOver(7)
	s.commit(9, positions.Taken)
	s.DeleteGroup("g")
	s.commit(15, positions.Taken)
}

func TestLowerCommitAtASlaveUndoesNoResetThatItLacks(t *testing.T) {
	master := newScene(t, true)
	slave := master.copied(true)
	master.Reset("orders", "g", 0, 1)
	slave.wait()
	slave.commit(15, positions.Taken)
	slave.commit(14, positions.Taken)
	master.Merge(slave.Offsets())
	master.pullLeadsTo(14, 15, 1)
}

func TestOffsetTellsAConsumerWithoutANode(t *testing.T) {
	for name, ask := range map[string]func(*Consumers){
		"Offset":        func(c *Consumers) { c.Offset("orders", "g", 0) },
		"OffsetOrBegin": func(c *Consumers) { c.OffsetOrBegin("orders", "g", 0) },
	} {
		for event, move := range map[string]func(*scene){
			"promotion":     func(s *scene) { s.failOver(5) },
			"fail-over":     func(s *scene) { s.failOver(2) },
			"reset":         func(s *scene) { s.Reset("orders", "g", 0, 1) },
			"deleted topic": func(s *scene) { s.DeleteTopic("orders") },
		} {
			t.Run(name+"/"+event, func(t *testing.T) {
				s := newScene(t, false)
				for range 2 {
					move(s)
					s.Commit("orders", "g", 0, 9)
					s.commit(9, positions.Moved)
					ask(s.Consumers)
					if event != "deleted topic" {
						s.commit(9, positions.Overtaken)
						s.wait()
					}
					s.commit(9, positions.Taken)
				}
			})
		}
	}
}

func TestReadOfAWatchedQueueAllocatesNothing(t *testing.T) {
	s := newScene(t, true)
	s.failOver(5)
	s.end = 1 << 30
	at := int64(5)
	if n := allocs.PerCall(t, func() { s.read(at, at+1); at++ }).Objects; n > 0 {
		t.Errorf("a read makes %v allocations", n)
	}
	s.commit(at, positions.Taken)
}

func TestNotesOfFormerGroupsAreLimited(t *testing.T) {
	s := newScene(t, false)
	s.DeleteTopic("orders")
	for queue := range int32(maxAbsentNotes + 10) {
		s.Offset("orders", "g", queue)
	}
	if len(s.absent) > maxAbsentNotes {
		t.Errorf("the table has %d notes", len(s.absent))
	}
}

// A node that has deleted the segment with a tombstone knows only that the deletion lies somewhere below its log.
func TestExpiredTombstoneTakesNoOffsetOfAFormerGroupBack(t *testing.T) {
	for name, test := range map[string]struct {
		act  func(master, slave *scene)
		want int64
	}{
		"returns at the master": {func(master, _ *scene) {
			master.pull(0, 10)
			master.commit(10, positions.Taken)
		}, 10},
		"returns at the slave": {func(_, slave *scene) {
			slave.pull(0, 10)
			slave.commit(10, positions.Taken)
		}, 10},
		"is reset at the slave": {func(_, slave *scene) { slave.Reset("orders", "g", 0, 3) }, 3},
	} {
		t.Run(name, func(t *testing.T) {
			master, slave := newScene(t, true), newScene(t, true)
			master.deleteQueue()
			master.DeleteTopic("orders")
			slave.logMin = master.deleted + 50
			slave.Merge(master.Offsets())
			slave.commit(slave.Resume("orders", "g", 0, 5), positions.Taken) // the consumer is told to return
			test.act(master, slave)
			for _, master.logMin = range []int64{0, slave.logMin} {
				master.Merge(slave.Offsets())
				slave.Merge(master.Offsets())
				atMaster, atSlave := master.Groups("orders", 0)["g"], slave.Groups("orders", 0)["g"]
				if atMaster != test.want || atSlave != test.want {
					t.Errorf("with the log of the master from %d on, the group is at %d there and at %d at the slave",
						master.logMin, atMaster, atSlave)
				}
			}
		})
	}
}
