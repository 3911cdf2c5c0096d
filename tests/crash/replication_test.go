package crash_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// member is a store with its replication node.
type member struct {
	*warmlog.Store
	node *replication.Node
}

func join(t *testing.T, dir string, o replication.Options) member {
	t.Helper()
	return joinAs(t, plan{Dir: dir}, o)
}

func joinAs(t *testing.T, p plan, o replication.Options) member {
	t.Helper()
	options := p.options()
	options.Role = getmessage.Slave
	s, err := warmlog.Open(p.Dir, options)
	must(t, err)
	n, err := replication.Start(s, o)
	must(t, err)
	m := member{s, n}
	t.Cleanup(func() { _ = m.leave() }) // has no effect if the test closed it
	return m
}

func (m member) leave() error { return errors.Join(m.node.Close(), m.Close()) }

// catchUp waits until readers of m see the whole log of another member.
func (m member) catchUp(t *testing.T, other member) {
	t.Helper()
	to := parts.Of(other).Ends().Written
	storetest.AwaitEnds(t, m.Store, fmt.Sprint("the log up to ", to), func(e commitlog.Ends) bool {
		return e.Visible >= to
	})
}

// appendHeld appends until stop returns true, and returns the messages that a slave acknowledged.
func (m member) appendHeld(t *testing.T, id int32, from int64, stop func(held int) bool) (acks []acknowledged) {
	off := from
	waitfor.Spin(t, "acknowledgements", func() (string, bool) {
		if stop(len(acks)) {
			return "", true
		}
		r, err := m.Append(context.Background(), crashMessage(id, off))
		switch {
		case errors.Is(err, replication.ErrNotHeld):
			off++ // the record is in the log
		case errors.Is(err, replication.ErrTooFew):
			time.Sleep(time.Millisecond) // until the slave is back
		case err != nil:
			t.Errorf("append: %v", err)
			return "", true
		default:
			acks = append(acks, acknowledged{id, r.QueueOffset, r.PhysicalOffset, false})
			off++
		}
		return fmt.Sprintf("%d acknowledged, last error %v", len(acks), err), false
	})
	return acks
}

// A master that waits for its slave, but not for its disk, loses power. After a restart it fetches the lost
// records from the slave, and has all acknowledged messages.
func TestMasterRecoversFromSlaveAfterPowerCut(t *testing.T) {
	t.Parallel()
	d := newDisk(t, 96)
	o := replication.Options{Name: "master", Listen: testport.Address(t), Acks: 1}
	master := join(t, filepath.Join(d.dir, "store"), o)
	waitfor.Call(t, "a ready master", master.node.Ready)
	slaveDir := t.TempDir()
	follows := replication.Options{Name: "slave", Listen: testport.Address(t), Master: replication.At(o.Listen)}
	slave := join(t, slaveDir, follows)
	waitfor.State(t, "an eligible slave", func() ([]replication.Slave, bool) {
		all := master.node.Status().Slaves
		return all, len(all) == 1 && all[0].Eligible
	})
	var group sync.WaitGroup
	acks := make([][]acknowledged, 3)
	for id := range acks {
		group.Go(func() {
			acks[id] = master.appendHeld(t, int32(id), 0, func(held int) bool { return held == 500 })
		})
	}
	group.Wait()
	image := d.cut(t)
	// A sync in the background may have saved all messages so far. The image lacks these in any case.
	all := master.appendHeld(t, 3, 0, func(held int) bool { return held == 20 })
	end := parts.Of(master).Ends().Written
	must(t, master.leave())

	testport.AwaitClosed(t, o.Listen)
	master = join(t, filepath.Join(disktest.Mount(t, image), "store"), o)
	t.Logf("%d of %d bytes were lost", end-parts.Of(master).Ends().Written, end)
	if parts.Of(master).Ends().Written == end {
		t.Error("the power cut lost nothing, so that this test proves nothing")
	}
	waitfor.Call(t, "a ready master", master.node.Ready)
	for _, some := range acks {
		all = append(all, some...)
	}
	master.catchUp(t, slave)
	must(t, master.Dispatch(context.Background()))
	checkStore(t, master.Store, all)
	more := master.appendHeld(t, 0, acks[0][499].off+1, func(held int) bool { return held == 20 })
	must(t, slave.leave())
	must(t, master.leave())
	reopen(t, plan{Dir: slaveDir}, append(all, more...))
}

// A slave loses power and continues from the end of its log. Then its disk fills up: the master's status reports
// that, and the slave continues when space is free.
func TestSlaveResumesAfterPowerCutAndFullDisk(t *testing.T) {
	t.Parallel()
	d := newDisk(t, 48)
	master := join(t, t.TempDir(), replication.Options{Name: "master", Listen: testport.Address(t)})
	waitfor.Call(t, "a ready master", master.node.Ready)
	o := replication.Options{Name: "slave", Master: replication.At(master.node.Address().String())}
	slave := join(t, filepath.Join(d.dir, "store"), o)
	acks := master.appendHeld(t, 0, 0, func(held int) bool { return held == 1000 })
	slave.catchUp(t, master)
	image := d.cut(t)
	must(t, slave.leave())
	disk := disktest.Mount(t, image)
	slave = join(t, filepath.Join(disk, "store"), o)
	acks = append(acks, master.appendHeld(t, 0, 1000, func(held int) bool { return held == 100 })...)
	slave.catchUp(t, master)

	filler := disktest.Fill(t, disk)
	full := func() bool {
		for _, one := range master.node.Status().Slaves {
			if strings.Contains(one.State, "no space") || strings.Contains(one.State, warmlog.ErrNoSpace.Error()) {
				return true
			}
		}
		return false
	}
	next := int64(1100)
	waitfor.True(t, "a full disk at the slave", func() bool {
		if full() {
			return true
		}
		acks = append(acks, master.appendHeld(t, 0, next, func(held int) bool { return held == 10 })...)
		next += 10
		return false
	})
	disktest.Free(t, filler)
	slave.catchUp(t, master)
	must(t, slave.Dispatch(context.Background()))
	checkStore(t, slave.Store, acks)
	must(t, slave.leave())
	must(t, master.leave())
}

// The disk of a slave fails. The slave acknowledges only stored records, leaves the in-sync set, reports the
// reason, and still serves reads. After a restart on a working disk it has all that it acknowledged, and follows
// again.
func TestSlaveWithFailingDiskLeavesSync(t *testing.T) {
	t.Parallel()
	for _, flushed := range []bool{false, true} {
		t.Run(fmt.Sprintf("flushed %v", flushed), func(t *testing.T) {
			t.Parallel() // waits for its disk most of the time
			ctx := context.Background()
			d := newDisk(t, 96)
			d.bypassPageCache(t)
			leads := replication.Options{Name: "master", Listen: testport.Address(t), Acks: 1, AckFlushed: true}
			master := join(t, t.TempDir(), leads)
			waitfor.Call(t, "a ready master", master.node.Ready)
			p := plan{Dir: filepath.Join(d.dir, "store"), Flushed: flushed}
			o := replication.Options{Name: "slave", Master: replication.At(master.node.Address().String())}
			slave := joinAs(t, p, o)
			before := master.appendHeld(t, 0, 0, func(held int) bool { return held == 100 })
			slave.catchUp(t, master)

			ballast := disktest.Fill(t, d.outer)
			var slaves []replication.Slave
			acks := append(before, master.appendHeld(t, 1, 0, func(int) bool {
				slaves = master.node.Status().Slaves
				return len(slaves) == 1 && strings.Contains(slaves[0].State, warmlog.ErrFailed.Error())
			})...)
			t.Logf("%d acknowledged, then the master reports: %s", len(acks), slaves[0].State)
			if slaves[0].Eligible {
				t.Error("the slave is in sync")
			}
			if slave.Health() == nil || storetest.Condition(slave.Store, warmlog.AppendFailed, "") == nil {
				t.Errorf("the slave reports no failure: %+v", slave.Stats().Conditions)
			}
			must(t, slave.Dispatch(ctx))
			checkStore(t, slave.Store, before)

			disktest.Free(t, ballast)
			if err := slave.leave(); !errors.Is(err, warmlog.ErrFailed) {
				t.Errorf("closed: %v", err)
			}
			disktest.Unmount(t, d.dir)
			disktest.Run(t, "mount", "-o", "loop", d.image, d.dir)
			reopen(t, p, acks)
			slave = joinAs(t, p, o)
			acks = append(acks, master.appendHeld(t, 2, 0, func(held int) bool { return held == 100 })...)
			must(t, slave.leave())
			must(t, master.leave())
			reopen(t, p, acks)
		})
	}
}

// A slave loses power when its log is longer than its high watermark. The high watermark survives.
func TestHighWatermarkOfSlaveSurvivesPowerCut(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	d := newDisk(t, 48)
	p := plan{Dir: filepath.Join(d.dir, "store")}
	master, err := warmlog.Open(t.TempDir(), p.options())
	must(t, err)
	var ends []int64
	for off := range int64(60) {
		r, err := master.Append(ctx, crashMessage(0, off))
		must(t, err)
		ends = append(ends, r.PhysicalOffset+int64(r.Size))
	}
	log := make([]byte, ends[59])
	n, err := parts.Of(master).ReadRaw(0, log)
	must(t, err)
	must(t, master.Close())
	if n != len(log) {
		t.Fatalf("%d of %d bytes lie in one segment", n, len(log))
	}
	o := p.options()
	o.Role = getmessage.Slave
	slave, err := warmlog.Open(p.Dir, o)
	must(t, err)
	must(t, parts.Of(slave).AppendRaw(ctx, 0, log[:ends[39]]))
	must(t, parts.Of(slave).SetVisibleLimit(ends[39]))
	must(t, parts.Of(slave).AppendRaw(ctx, ends[39], log[ends[39]:]))
	must(t, parts.Of(slave).Flush(ctx, ends[59]))
	image := d.cut(t)
	must(t, slave.Close())

	slave, err = warmlog.Open(filepath.Join(disktest.Mount(t, image), "store"), o)
	must(t, err)
	if e := parts.Of(slave).Ends(); e.Written != ends[59] || e.Visible != ends[39] {
		t.Errorf("end %d and high watermark %d, want %d and %d", e.Written, e.Visible, ends[59], ends[39])
	}
	must(t, slave.Close())
}
