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
	s.read(0, 5)
	s.wait()
	return s
}

func (s *scene) Generation(_ string, _ int32, known int64) int64 { return max(known, s.deleted) }
func (s *scene) NewGeneration(string, int32) int64               { return max(s.logMin, s.deleted) }
func (*scene) LacksEnd(int64) bool                               { return false }
func (s *scene) EndBelow(_ string, _ int32, offset int64) (int64, bool) {
	return s.end, offset > s.end
}

func (s *scene) read(from, to int64) { s.Read(s.queue.Present(), from, to) }
func (s *scene) ask()                { s.Ask(sceneKey, false) }
func (s *scene) wait()               { s.clock = s.clock.Add(returnPeriod) }

// failOver begins an epoch at an offset of the queue.
func (s *scene) failOver(at int64) {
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

func TestCommitsAfterALoss(t *testing.T) {
	for name, steps := range map[string]func(s *scene, to int64){
		"asked and read": func(s *scene, to int64) {
			s.ask()
			s.read(to, 7)
			s.ask() // a monitor
			s.read(7, 12)
			s.commit(9, positions.Taken)
			s.commit(15, positions.Taken)
		},
		"refused and read": func(s *scene, to int64) {
			s.commit(9, positions.Moved)
			s.read(to, 12)
			s.commit(13, positions.Moved)
			s.commit(9, positions.Taken)
		},
		"read up to the commit": func(s *scene, to int64) {
			s.read(to, 12)
			s.commit(12, positions.Taken)
		},
		"behind another reader": func(s *scene, to int64) {
			s.read(to, 12)
			s.commit(3, positions.Taken)
		},
		"asked and read elsewhere": func(s *scene, _ int64) {
			s.commit(3, positions.Moved)
			s.ask()
			s.commit(3, positions.Taken)
		},
		"a known consumer has asked": func(s *scene, _ int64) {
			s.Ask(sceneKey, true)
			s.commit(21, positions.Overtaken)
			s.commit(9, positions.Taken)
		},
		"results": func(s *scene, to int64) {
			for _, want := range []positions.Outcome{positions.Moved, positions.Taken} {
				if _, outcome := s.Propose(sceneKey, to, 9, false); outcome != want {
					s.t.Errorf("the outcome is %d, want %d", outcome, want)
				}
				s.read(to, 12)
			}
		},
		"segments expire": func(s *scene, to int64) {
			s.ask()
			s.read(to, 12)
			s.logMin = 1000
			s.commit(9, positions.Taken)
		},
		"a monitor has asked": func(s *scene, _ int64) {
			s.ask()
			s.wait()
			s.commit(9, positions.Moved)
			s.read(8, 12)
			s.commit(12, positions.Moved)
		},
		"a monitor has asked before the commit of an early batch": func(s *scene, _ int64) {
			s.ask()
			s.commit(3, positions.Moved)
		},
		"another reader was first": func(s *scene, to int64) {
			s.read(to, 12)
			s.Offset("orders", "g", 0) // the node itself
			s.read(to, 12)
			s.wait()
			s.commit(9, positions.Moved)
			s.ask()
			s.commit(9, positions.Moved)
		},
		"the consumer reads at its old offset": func(s *scene, to int64) {
			s.Ask(sceneKey, true)
			s.read(to, 12)
			s.Reading(sceneKey, 8)
			s.commit(12, positions.Moved)
		},
		"moved again": func(s *scene, to int64) {
			s.ask()
			s.read(to, 12)
			s.deleteQueue()
			s.commit(12, positions.Moved)
			s.read(0, 12)
			s.failOver(3)
			s.commit(12, positions.Moved)
		},
	} {
		for event, lose := range losses {
			t.Run(name+"/"+event, func(t *testing.T) {
				s := newScene(t, true)
				steps(s, lose(s))
			})
		}
	}
}

// The table cannot know whether the consumer has read beyond the end of the last epoch, which is at 7.
func TestCommitsAfterAnEpochWithoutAKnownLoss(t *testing.T) {
	for name, steps := range map[string]func(s *scene){
		"reads on": func(s *scene) {
			s.read(7, 8)
			s.commit(8, positions.Taken)
		},
		"behind another reader": func(s *scene) {
			s.read(6, 12)
			s.commit(8, positions.Overtaken)
			s.commit(9, positions.Overtaken)
			s.wait()
			s.commit(10, positions.Taken)
		},
		"asked and read elsewhere": func(s *scene) {
			s.ask()
			s.commit(8, positions.Overtaken)
			s.wait()
			s.commit(9, positions.Taken)
		},
		"stale after a monitor's question, and an epoch that may have lost messages": func(s *scene) {
			s.NoteLoss(s.epoch)
			s.failOver(7) // one without a loss
			s.ask()
			s.wait()
			s.commit(9, positions.Overtaken)
			s.ask()
			s.commit(9, positions.Moved)
		},
		"stale beside a monitor": func(s *scene) {
			s.ask()
			s.read(9, 12)
			s.wait()
			s.commit(12, positions.Overtaken)
			s.commit(12, positions.Moved)
		},
		"stale without a read": func(s *scene) {
			s.commit(9, positions.Overtaken)
			s.commit(9, positions.Moved)
			s.wait()
			s.commit(9, positions.Moved)
		},
		"the former master has a higher offset": func(s *scene) {
			former := NewConsumers(s.Offsets())
			former.enterEpoch(1, nil)
			former.Commit("orders", "g", 0, 9)
			s.Merge(former.Offsets())
			s.ask()
			s.wait()
			s.commit(9, positions.Overtaken)
			s.commit(9, positions.Moved)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, true)
			s.failOver(7)
			steps(s)
		})
	}
}

func TestOnlyAPullEndsTheMoveOfAConsumerThatPulls(t *testing.T) {
	for _, hasNode := range []bool{false, true} {
		s := newScene(t, hasNode)
		s.Resume("orders", "g", 0, 5)
		s.Reset("orders", "g", 0, 1)
		s.read(1, 12)
		s.ask()
		s.wait()
		s.commit(12, positions.Overtaken)
		if at := s.Resume("orders", "g", 0, 12); at != 1 {
			t.Errorf("the consumer continues at %d", at)
		}
	}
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
	s.end = 1000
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
			master.Resume("orders", "g", 0, 0)
			master.commit(10, positions.Taken)
		}, 10},
		"returns at the slave": {func(_, slave *scene) {
			slave.Resume("orders", "g", 0, 0)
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
