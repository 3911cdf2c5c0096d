package replication_test

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
)

// startTrio returns a group whose members are in sync. place can move the store of the master before its first start.
func startTrio(t *testing.T, ttl time.Duration, place func(a *machine)) (g *group, a, b, c *machine) {
	g = newGroup(t, groupOptions{size: 3, acks: 1, ttl: ttl})
	a, b, c = g.members[0], g.members[1], g.members[2]
	if place != nil {
		place(a)
	}
	g.startAll()
	return g, a, b, c
}

// loseTail removes the records above an offset from a store that is down, as a disk does that has not written them.
func (m *machine) loseTail(off int64) {
	t := m.g.t
	store := openWith(t, m.dir, m.storeOptions())
	must(t, parts.Of(store).Truncate(t.Context(), off))
	must(t, store.Close())
}

// wantNoMasterWithout starts all members but the one that alone has the last messages. They must wait for it.
func (g *group) wantNoMasterWithout(witness *machine) {
	g.t.Helper()
	for _, m := range g.except(witness) {
		m.start()
	}
	time.Sleep(defaultTTL + 2*defaultDeadAfter)
	if m := accepting(g.members...); m != nil {
		g.t.Fatalf("%s accepts messages", m.name)
	}
	witness.start()
	g.confirm(1)
	g.converge(g.members...)
}

// confirmWithout stops a slave, and confirms messages without it. It returns the former end of the log.
func (g *group) confirmWithout(slave *machine) int64 {
	end := slave.node.Status().Written
	slave.stop()
	g.confirm(10)
	return end
}

// The machine of the master keeps running, while its disk loses the end of the log.
func TestLogIsInDoubtAfterAFaultOfItsDisk(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	mountAgain := func(t *testing.T, place func(disk string)) func() {
		disktest.Need(t)
		image := filepath.Join(t.TempDir(), "image")
		disktest.Format(t, image, 32)
		disk := disktest.Mount(t, image)
		place(disk)
		return func() { disktest.CutPower(t, disk, image) }
	}
	for fault, prepare := range map[string]func(*testing.T, *machine) (strike func()){
		"volume mounted again": func(t *testing.T, a *machine) func() {
			return mountAgain(t, func(disk string) { a.dir = filepath.Join(disk, "store") })
		},
		"volume of the log mounted again": func(t *testing.T, a *machine) func() {
			return mountAgain(t, func(disk string) {
				must(t, os.Mkdir(a.dir, 0o700))
				must(t, os.Mkdir(filepath.Join(disk, "log"), 0o700))
				must(t, os.Symlink(filepath.Join(disk, "log"), layout.Store(a.dir).CommitLog()))
			})
		},
		"failed sync": func(t *testing.T, a *machine) func() {
			return func() {
				state, _, err := layout.OpenState(layout.Store(a.dir).State())
				must(t, err)
				must(t, state.Update(func(st *layout.State) { st.SyncFailed = true }))
				must(t, state.Close())
			}
		},
	} {
		for mode, ttl := range bothModes {
			t.Run(fault+"/"+mode, inBubble(func(t *testing.T) {
				var strike func()
				g, a, b, c := startTrio(t, ttl, func(a *machine) { strike = prepare(t, a) })
				defer g.end() // before the disk is unmounted
				end := g.confirmWithout(c)
				b.kill()
				a.kill()
				must(t, fsutil.SyncEach([]string{layout.Store(a.dir).Replication()})) // kill has rewritten it
				a.loseTail(end)
				strike()
				g.wantNoMasterWithout(b)
			}))
		}
	}
}

// The log was closed and is on disk, but its last segment is then replaced by an older one.
func TestLogThatIsShorterThanItWasIsInDoubt(t *testing.T) {
	for name, isOpened := range map[string]bool{"at once": false, "after an Open without a node": true} {
		t.Run(name, inBubble(func(t *testing.T) {
			g, a, b, c := startTrio(t, 0, nil)
			snapshot := a.snapshot()
			g.confirmWithout(c)
			b.stop()
			a.stop()
			copyFiles(t, layout.Store(a.dir).CommitLog(), layout.Store(snapshot).CommitLog())
			if isOpened {
				must(t, openWith(t, a.dir, a.storeOptions()).Close())
			}
			g.wantNoMasterWithout(b)
		}))
	}
}

// cp writes into the existing files, so they keep their inodes.
func TestCopyOverTheFilesOfAStoreIsNoticed(t *testing.T) {
	t.Parallel()
	for mode, ttl := range bothModes {
		t.Run(mode, inBubble(func(t *testing.T) {
			g, a, b, c := startTrio(t, ttl, nil)
			a.stop()
			snapshot := a.snapshot()
			a.start()
			g.converge(a, b, c)
			g.confirmWithout(c)
			b.kill()
			a.kill()
			copyFiles(t, a.dir, snapshot)
			g.wantNoMasterWithout(b)
		}))
	}
}

// A container has new mounts at each start. Its master does not depend on an absent slave.
func TestMasterStartsThroughANewMount(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end    func(*machine)
		within time.Duration
	}{"closed": {(*machine).stop, defaultDeadAfter}, "killed": {(*machine).kill, 2 * defaultDeadAfter}} {
		t.Run(name, inBubble(func(t *testing.T) {
			disk := disktest.Tmpfs.New(t, 32)
			g, a, b, _ := startTrio(t, 0, func(a *machine) { a.dir = filepath.Join(disk, "store") })
			defer g.end()
			b.stop()
			c.end(a)
			a.dir = filepath.Join(disktest.Bind(t, disk), "store")
			a.wantStartWithin(c.within)
		}))
	}
}

func (m *machine) wantStartWithin(limit time.Duration) {
	m.g.t.Helper()
	m.start()
	time.Sleep(limit)
	if accepting(m) == nil {
		m.g.t.Errorf("%s accepts no messages after %v", m.name, limit)
	}
}

// A state without Opened has the ID of its mount.
func TestUpgradeKeepsTheEvidence(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, a, b, _ := startTrio(t, 0, nil)
		mount := fsutil.MountID(a.dir)
		if mount == "" {
			t.Skip("needs Linux 6.8")
		}
		boot := stateFieldsOf(t, a.dir).text(t, "boot")
		b.stop()
		a.stop()
		editState(t, a.dir, func(state stateFields) {
			delete(state, "opened")
			delete(state, "witness")
			state["mount"] = strconv.AppendQuote(nil, boot+"/"+mount)
		})
		a.wantStartWithin(defaultDeadAfter)
	})
}
