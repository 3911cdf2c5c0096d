package node_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// startsEmpty restarts a slave with an empty directory, and returns its former one.
func (m *member) startsEmpty(master *member) (volume string) {
	m.close()
	volume, m.dir = m.dir, m.t.TempDir()
	m.returnsTo(master)
	return volume
}

func (m *member) mounts(volume string, master *member) {
	m.close()
	m.dir = volume
	m.returnsTo(master)
}

func TestEmptyStoreIsNotTheSourceOfItsName(t *testing.T) {
	bubble.Each(t, map[string]func(*recipe) *member{
		"nothing":   duringAbsence["nothing"],
		"restart":   duringAbsence["restart"],
		"promotion": duringAbsence["promotion"],
		"promotion of the empty store": func(r *recipe) *member {
			storetest.Must(r.master.t, r.archive.Promote(r.master.t.Context(), true))
			return r.archive
		},
	}, func(t *testing.T, mishap func(*recipe) *member) {
		r := openRecipe(t)
		volume := r.archive.startsEmpty(r.master)
		r.master.waitsAt(5)
		time.Sleep(exchange)
		master := mishap(r)
		waitfor.Call(t, "the master", master.Ready)
		time.Sleep(outage)
		master.waitsAt(5)
		if p := master.pull(5); p.Moved || p.NextOffset != 5 {
			t.Errorf("a consumer that can move gets %+v", p)
		}
		if cause := master.absentSources(); !strings.Contains(cause, `"b" (it runs with another store`) {
			t.Errorf("the condition is %q", cause)
		}
		if master == r.archive {
			master.giveUp("b")
			master.skipsTo(5, r.first)
			return
		}
		r.archive.mounts(volume, master)
		storetest.Must(t, storetest.Check(&master.getOnce(5).Records()[0], topic, 0, 5))
		waitfor.Equal(t, "the end of the condition", "", master.absentSources)
	})
}

func TestFormerSourceIsGivenUpWhileTheNewOneRuns(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := openRecipe(t)
		r.archive.startsEmpty(r.master)
		if losses := r.master.giveUp("b"); len(losses) != 1 || losses[0].From != 0 || losses[0].To != r.first {
			t.Errorf("the loss is %+v, and the master begins at %d", losses, r.first)
		}
		r.master.skipsTo(5, r.first)
		if _, err := r.master.GiveUpSource(t.Context(), "b"); !errors.Is(err, warmlog.ErrInvalid) {
			t.Errorf("giving the new store up: %v", err)
		}

		r.master.pushesOut(r.standby, r.archive)
		time.Sleep(exchange)
		r.archive.close()
		master := r.promoteStandby()
		time.Sleep(outage)
		master.hasSources("b")
		master.waitsAt(r.first)
		r.archive.returnsTo(master)
		master.skipsTo(5, r.first)
	})
}

func TestNewStoreReplacesASourceWhoseMessagesItHasCopied(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a", smallSegments, keeping(1)).open()
		source := master.newSlave("b", smallSegments).open()
		master.spread(1, filled)
		source.follows(master)
		time.Sleep(exchange)
		source.startsEmpty(master)
		time.Sleep(exchange)
		master.retains()
		source.keepSegments(4)
		time.Sleep(outage)
		if b := master.getOnce(0); b.NextOffset == 0 || master.absentSources() != "" {
			t.Errorf("a reader gets %v: %s", b.Status, master.absentSources())
		}
	})
}

// The empty store copies the whole log, with the corrupt bytes.
func TestCorruptRecordWaitsForTheVolumeOfASource(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, source := openCorrupt(t)
		volume := source.dir
		source.dir = t.TempDir()
		source.returnsTo(master)
		time.Sleep(outage)
		master.waitsForRepair(corruptOffset, "b")
		source.mounts(volume, master)
		master.getsRepaired(corruptOffset)
	})
}

// No reader waits, because another source has the same messages. The new store would stay no source for good.
func TestConditionNamesAFormerSourceThatNoReaderNeeds(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, source := newPair(t, smallSegments)
		other := master.with(keeping(1)).open().newSlave("c", smallSegments).open()
		other.supplies(master)
		master.leavesHistoryTo(source.open(), 1)
		other.supplies(master)
		source.startsEmpty(master)
		time.Sleep(outage)
		if cause := master.absentSources(); !strings.Contains(cause, `"b" (it runs with another store`) {
			t.Errorf("the condition is %q", cause)
		}
		master.giveUp("b")
		waitfor.Equal(t, "the end of the condition", "", master.absentSources)
	})
}
