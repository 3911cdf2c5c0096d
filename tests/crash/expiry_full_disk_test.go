package crash_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// expiringTopic returns options in which crashTopic has an age of an hour, and a function that moves their clock.
func expiringTopic(segmentSize int64) (warmlog.Options, func(time.Duration)) {
	var passed atomic.Int64
	begin := time.Now()
	return storetest.ManualRetention(warmlog.Options{
		SegmentSize: segmentSize, Clock: func() time.Time { return begin.Add(time.Duration(passed.Load())) },
		Retention: warmlog.Retention{TopicMaxAge: map[string]time.Duration{crashTopic: time.Hour}},
	}), func(d time.Duration) { passed.Add(int64(d)) }
}

// fillTopic appends to crashTopic until the disk is full, and returns the count.
func fillTopic(t *testing.T, s *warmlog.Store) (n int64) {
	t.Helper()
	for ; ; n++ {
		m := &message.Message{Topic: crashTopic, Body: make([]byte, 2000)}
		if _, err := s.Append(t.Context(), m); errors.Is(err, warmlog.ErrNoSpace) {
			return n
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

// awaitSpaceFor waits until a number of messages have fit. A deleted segment keeps its space until the background work
// on it has closed the file.
func awaitSpaceFor(t *testing.T, s *warmlog.Store, messages int64) {
	t.Helper()
	waitfor.True(t, "the space of the deleted segments", func() bool {
		messages -= fillTopic(t, s)
		return messages <= 0
	})
}

func TestFullDiskGetsFreeOnceItsMessagesAreGone(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	sizes := map[string]int64{"several segments": 2 << 20, "a part of one segment": 64 << 20}
	storetest.Each(t, sizes, func(t *testing.T, segmentSize int64) {
		storetest.Each(t, map[string]bool{"expired": false, "trimmed": true}, func(t *testing.T, trims bool) {
			o, pass := expiringTopic(segmentSize)
			o.Retention.Readers = storetest.StuckAt(crashTopic, 0, map[string]int64{"billing": 0})
			var reported atomic.Int64
			count := func(all []warmlog.Unread) {
				for _, u := range all {
					reported.Add(u.Messages)
				}
			}
			o.Events.Expired = func(e warmlog.Expired) { count(e.Unread) }
			o.Events.UnreadExpired = func(e warmlog.ExpiredMessages) { count(e.Unread) }
			disk := disktest.New(t, 32)
			s := storetest.Create(t, filepath.Join(disk, "store"), o)
			stored := fillTopic(t, s)
			storetest.FillDisk(t, s, disk)
			lost := stored
			if trims {
				must(t, s.Trim(t.Context(), crashTopic, 0, stored))
				lost = 0
			} else {
				pass(2 * time.Hour)
			}
			_, err := s.Retain(t.Context())
			must(t, err)
			if reported.Load() != lost {
				t.Errorf("%d messages were reported, want %d", reported.Load(), lost)
			}
			awaitSpaceFor(t, s, stored/2)
		})
	})
}

// A checkpoint frees a little space, which ends the refusals. If the segment stayed, the next few messages would keep
// it for their whole age.
func TestNearlyFullDiskGetsFreeOnceItsMessagesAreGone(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	o, pass := expiringTopic(64 << 20)
	disk := disktest.New(t, 32)
	spare := filepath.Join(disk, "spare")
	must(t, os.WriteFile(spare, make([]byte, 1<<20), 0o600))
	s := storetest.Create(t, filepath.Join(disk, "store"), o)
	stored := fillTopic(t, s)
	disktest.Free(t, spare)
	must(t, s.Checkpoint(t.Context()))
	waitfor.True(t, "the end of the refusals", func() bool { return s.Health() == nil })
	pass(2 * time.Hour)
	if deleted, err := s.Retain(t.Context()); len(deleted) != 1 || err != nil {
		t.Fatalf("retention has deleted %v, want the only segment: %v", deleted, err)
	}
	awaitSpaceFor(t, s, stored/2)
}

func TestOnlySegmentStaysOnADiskWithMuchSpace(t *testing.T) {
	t.Parallel()
	o, pass := expiringTopic(64 << 20)
	s := storetest.Create(t, filepath.Join(disktest.New(t, 32), "store"), o)
	_, err := s.Append(t.Context(), &message.Message{Topic: crashTopic, Body: make([]byte, 2<<20)})
	must(t, err)
	pass(2 * time.Hour)
	if deleted, err := s.Retain(t.Context()); len(deleted) > 0 || err != nil {
		t.Errorf("retention has deleted %v: %v", deleted, err)
	}
	if low, end, err := s.QueueBounds(t.Context(), crashTopic, 0); low != end || err != nil {
		t.Errorf("the messages from %d to %d have not expired: %v", low, end, err)
	}
}

// copyLog copies the log of a master to a slave, and returns the first error of the slave.
func copyLog(t *testing.T, slave, master *warmlog.Store) error {
	t.Helper()
	b := make([]byte, master.SegmentSize())
	for off := slave.Stats().Written; off < master.Stats().Written; off = slave.Stats().Written {
		n, err := parts.Of(master).ReadRaw(off, b)
		must(t, err)
		whole := commitlog.CompleteRaw(off, b[:n], master.SegmentSize())
		if err := parts.Of(slave).AppendRaw(t.Context(), off, b[:whole]); err != nil {
			return fmt.Errorf("copy at %d: %w", off, err)
		}
	}
	return nil
}

// The trim record of the master lies beyond the place at which the slave has become full.
//
// The test is not parallel, because a child process of another one would keep the deleted segments until its exec.
func TestFullSlaveDeletesExpiredSegmentsWithoutTheirTrimRecord(t *testing.T) {
	long.Slow(t)
	o, pass := expiringTopic(1 << 20)
	master := storetest.Create(t, t.TempDir(), o)
	o.Role = getmessage.Slave
	slave := storetest.Create(t, filepath.Join(disktest.New(t, 32), "store"), o)
	add := func(n int) {
		for range n {
			_, err := master.Append(t.Context(), &message.Message{Topic: crashTopic, Body: make([]byte, 100<<10)})
			must(t, err)
		}
	}
	add(50)
	must(t, copyLog(t, slave, master))
	pass(2 * time.Hour)
	if deleted, err := slave.Retain(t.Context()); len(deleted) > 0 || err != nil {
		t.Fatalf("a slave with space has not waited for its master: %v, %v", deleted, err)
	}
	add(300)
	if err := copyLog(t, slave, master); !errors.Is(err, warmlog.ErrNoSpace) {
		t.Fatalf("the slave is not full: %v", err)
	}
	_, err := slave.Retain(t.Context())
	must(t, err)
	if low, _, err := slave.QueueBounds(t.Context(), crashTopic, 0); low != 50 || err != nil {
		t.Errorf("the slave begins with message %d, want the first young one: %v", low, err)
	}
	if err := copyLog(t, slave, master); !errors.Is(err, warmlog.ErrNoSpace) {
		t.Fatalf("the slave is not full again: %v", err)
	}
	pass(2 * time.Hour)
	_, err = slave.Retain(t.Context())
	must(t, err)
	must(t, copyLog(t, slave, master))
}
