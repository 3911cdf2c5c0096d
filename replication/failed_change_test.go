package replication_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// A node acts on a term, an epoch or a truncation only once that is on its disk.

// failSaves makes each write of the state of replication fail, until mend is called.
func (m *machine) failSaves() (mend func()) {
	t, spare := m.g.t, layout.Store(m.dir).Replication()+".spare"
	t.Helper()
	m.note("the state cannot be saved")
	must(t, errors.Join(os.RemoveAll(spare), os.Mkdir(spare, 0o700)))
	return func() { must(t, os.Remove(spare)) }
}

// failSyncs makes each further sync of the log fail, as after an I/O error. Only kill can end the member afterwards.
func (m *machine) failSyncs() {
	m.g.t.Helper()
	m.note("the log cannot be synced")
	if ends := parts.Of(m.store).Ends(); ends.Durable == ends.Written {
		m.g.t.Fatalf("the log of %s is synced already", m.name)
	}
	must(m.g.t, parts.Of(m.store).Appender.Close())
}

// failStore makes the store refuse all changes, and stops its dispatch.
func (m *machine) failStore() {
	parts.Of(m.store).Health.Fail(errors.New("a test has stopped the store"))
}

// After a restart, the other slave would confirm messages for the old master again.
func TestSlaveThatHasNotSavedTheTermIsNotFenced(t *testing.T) {
	t.Parallel()
	for name, strike := range map[string]func(*machine) (mend func()){
		"its disk fails": (*machine).failSaves,
		"its disk hangs": func(m *machine) func() { return m.node.BlockStateWrites() },
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, acks: 1})
			a, b, c := g.members[0], g.members[1], g.members[2]
			a.cut(b)
			mend := strike(c)
			err := b.promote(false)
			mend()
			if !errors.Is(err, replication.ErrIncomplete) {
				t.Fatalf("the promotion: %v", err)
			}
			must(t, b.promote(false))
			g.confirm(1)
			g.converge(b, c)
		}))
	}
}

func TestMasterBeginsNoEpochThatItCannotSave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		epoch, mend := master.node.Epoch(), master.failSaves()
		must(t, master.node.SetAcks(t.Context(), 0))
		time.Sleep(defaultDeadAfter)
		if err := master.send(10); err == nil || master.node.Epoch() != epoch || slave.node.Epoch() != epoch {
			t.Fatalf("a message after epoch %d: %v", epoch, err)
		}
		mend()
		g.confirm(1)
		g.converge(master, slave)
	})
}

func TestPromotionThatCannotBeSavedFencesNoMaster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		master, slave := g.members[0], g.members[1]
		mend := slave.failSaves()
		if slave.promote(false) == nil || slave.send(10) == nil {
			t.Fatal("the slave leads")
		}
		time.Sleep(defaultDeadAfter)
		must(t, master.send(10))
		mend()
		g.converge(master, slave)
	})
}

// Its saved epochs would assign the new records to the old epoch.
func TestSlaveCopiesNoEpochThatItCannotSave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 2})
		master, slave := g.members[0], g.members[1]
		end, mend := slave.node.Status().Written, slave.failSaves()
		master.setAcks(1)
		g.confirm(10)
		time.Sleep(defaultDeadAfter)
		if got := slave.node.Status().Written; got != end {
			t.Fatalf("the log has grown from %d to %d", end, got)
		}
		mend()
		g.converge(g.members...)
	})
}

// With the epochs of the new master, its abandoned record would pass for a confirmed one.
func TestFormerMasterKeepsItsEpochsUntilItHasTruncated(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1})
		a, b, c := g.members[0], g.members[1], g.members[2]
		a.cut(b, c)
		a.sendUnconfirmed()
		epoch, quarantine := a.node.Epoch(), layout.Store(a.dir).Quarantine()
		must(t, b.promote(false))
		g.confirm(2)
		must(t, errors.Join(os.RemoveAll(quarantine), os.WriteFile(quarantine, nil, 0o600)))
		a.connect()
		time.Sleep(2 * defaultDeadAfter)
		if s := a.node.Status(); s.Epoch != epoch || s.Accepts {
			t.Fatalf("the former master has left epoch %d, or still leads", epoch)
		}
		must(t, os.Remove(quarantine))
		g.converge(a, b, c)
	})
}

func TestStartFailsWithoutItsState(t *testing.T) {
	t.Parallel()
	for name, strike := range map[string]func(*machine){
		"it cannot be saved": func(m *machine) { m.failSaves() },
		"it is corrupt": func(m *machine) {
			must(m.g.t, os.WriteFile(layout.Store(m.dir).Replication(), []byte("{}"), 0o600))
		},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, acks: 1})
			master := g.members[0]
			master.stop()
			strike(master)
			store := openWith(t, master.dir, master.storeOptions())
			defer store.Close()
			node, err := replication.Start(store, master.options.WithNetwork(g.network.Process(master.ip)))
			if err == nil {
				must(t, node.Close())
				t.Fatal("the node starts")
			}
			refusesAppends(t, store, warmlog.ErrRole)
		}))
	}
}

func TestLeaderWithFailedStoreIsReplaced(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1})
		a, b, c := g.members[0], g.members[1], g.members[2]
		a.failStore()
		if err := a.send(10); !errors.Is(err, warmlog.ErrFailed) {
			t.Fatalf("a message for the failed store: %v", err)
		}
		g.confirm(1)
		g.converge(b, c)
	})
}

func TestSlaveWithFailedStoreIsNotPromoted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		master, slave := g.members[0], g.members[1]
		slave.failStore()
		if err := slave.promote(false); !errors.Is(err, warmlog.ErrFailed) {
			t.Errorf("the promotion: %v", err)
		}
		must(t, master.send(10))
	})
}

// The store of the replaced master stays a master, because that changes only after a sync. Its node must refuse for it.
func TestMasterThatCannotBecomeASlaveAcceptsNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		master := g.members[0]
		must(t, master.send(10))
		master.failSyncs()
		if err := master.node.Follow(t.Context(), replication.At(g.members[1].address())); err == nil {
			t.Error("the master has become a slave")
		}
		if err := master.send(10); !errors.Is(err, replication.ErrStarting) {
			t.Errorf("a message for the former master: %v", err)
		}
	})
}

// A closed log counts as whole at the next start.
func TestCloseRecordsOnlyASyncedLogAsClosed(t *testing.T) {
	t.Parallel()
	for name, fails := range map[string]bool{"the sync succeeds": false, "the sync fails": true} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, acks: 1})
			slave := g.members[1]
			g.confirm(1)
			if fails {
				slave.failSyncs()
			}
			err, ends := slave.node.Close(), parts.Of(slave.store).Ends()
			isClosed, isSynced := slave.savedState().Boot == "", ends.Durable == ends.Written
			if (err != nil) != fails || isClosed == fails || isSynced == fails {
				t.Errorf("Close: %v; the log is recorded as closed: %v, and is synced: %v", err, isClosed, isSynced)
			}
		}))
	}
}

// savedState returns the state of replication as the next start would read it.
func (m *machine) savedState() (s core.State) {
	m.g.t.Helper()
	must(m.g.t, layout.Store(m.dir).ReplicationFile(nil).Read(&s))
	return s
}

// The master returns with AckFlushed. From then on the slave's log counts as whole after a power cut, and so do the
// records that it has acknowledged before.
func TestSlaveSyncsBeforeItRecordsItsLogAsFlushed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		g.confirm(1)
		master.stop()
		defer slave.node.BlockStateWrites()()
		master.options.AckFlushed = true
		master.start()
		time.Sleep(400 * time.Millisecond) // the slave has connected, and no checkpoint has synced its log
		if ends := parts.Of(slave.store).Ends(); ends.Durable != ends.Written {
			t.Errorf("the slave saves its state while its log is synced up to %d of %d", ends.Durable, ends.Written)
		}
	})
}

// The failed start has not replaced the witness that the saved state names.
func TestStartThatCannotSaveKeepsTheEvidence(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master := g.members[0]
		master.stop()
		mend, store := master.failSaves(), openWith(t, master.dir, master.storeOptions())
		_, err := replication.Start(store, master.options.WithNetwork(g.network.Process(master.ip)))
		must(t, store.Close())
		if err == nil {
			t.Fatal("the node starts")
		}
		mend()
		master.start()
		if doubt := master.savedState().Doubt; doubt != "" {
			t.Errorf("the log is in doubt: %s", doubt)
		}
	})
}

// The store fails while the promotion waits for the master, and then cannot dispatch the record that it has hidden.
func TestPromotionFailsIfTheStoreCannotBecomeAMaster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		slave.setPath(master, memnet.Fault{Cut: memnet.Silent})
		master.sendUnconfirmed()
		time.AfterFunc(time.Second, slave.failStore)
		if err := slave.promote(false); !errors.Is(err, warmlog.ErrFailed) {
			t.Errorf("the promotion: %v", err)
		}
	})
}

// After a power cut, the slave would vouch for records that it has lost.
func TestSlaveThatCannotSyncDoesNotRecordItsLogAsFlushed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		g.confirm(1)
		master.stop()
		resume := slave.stallSyncs()
		master.options.AckFlushed = true
		master.start()
		time.Sleep(time.Second) // the slave has connected, and waits for its sync
		slave.failSyncs()
		resume()
		time.Sleep(defaultDeadAfter)
		if slave.savedState().Flushed {
			t.Errorf("the log is recorded as flushed: %+v", parts.Of(slave.store).Ends())
		}
	})
}

// The store is closed while the promotion waits for the other slave, and then refuses the role of a candidate.
func TestPromotionThatCannotChangeTheRoleFencesNoMaster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3})
		master, slave := g.members[0], g.members[1]
		slave.cut(g.members[2])
		time.AfterFunc(time.Second, func() {
			if err := slave.store.Close(); err != nil {
				t.Error(err)
			}
		})
		if err := slave.promote(false); !errors.Is(err, warmlog.ErrClosed) {
			t.Errorf("the promotion: %v", err)
		}
		time.Sleep(defaultDeadAfter)
		must(t, master.send(10))
	})
}
