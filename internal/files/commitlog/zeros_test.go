package commitlog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/message"
)

func openFlushed(t *testing.T) *Appender {
	t.Helper()
	l, err := Open(t.TempDir(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	a, err := l.OpenAppender(0, 0, 0, AppendOptions{Flushed: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	return a
}

func appendBody(t *testing.T, a *Appender, size int) {
	t.Helper()
	m := message.Message{Topic: "orders", Body: make([]byte, size)}
	if err := a.Append([]Record{{Data: message.AppendRecord(nil, &m, m.BornHost, false)}}, 1); err != nil {
		t.Fatal(err)
	}
}

// Zeros are in front of small syncs, stop while syncs are large, and return afterwards.
func TestZerosAreWrittenForSmallSyncsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := openFlushed(t)
		// zerosAfter returns the bytes of zeros in front of the log after some syncs of a size.
		zerosAfter := func(syncs, size int) int64 {
			for range syncs {
				appendBody(t, a, size)
				if err := a.Commit(t.Context(), a.End()); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * pollInterval)
			}
			synctest.Wait()
			return a.mu.cur.filled.Load() - a.End()
		}
		if zerosAfter(2, 1<<10) == 0 || zerosAfter(1, 2<<20) == 0 {
			t.Error("no zeros after small syncs, or after a single large one")
		}
		if n := zerosAfter(syncMemory, 512<<10); n != 0 {
			t.Errorf("%d zeros after large syncs", n)
		}
		if zerosAfter(2*syncMemory, 1<<10) == 0 {
			t.Error("no zeros after the syncs have become small again")
		}
	})
}

// A sync waits for the piece that is being written when it begins, and for no further one.
func TestZerosPauseDuringASync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := openFlushed(t)
		disk := a.log.files.Disk()
		disk.BeginSync(0)
		for range 8 {
			appendBody(t, a, 2<<20)
		}
		time.Sleep(2 * pollInterval)
		synctest.Wait()
		during := a.mu.cur.filled.Load() - a.End()
		disk.EndSync(time.Millisecond)
		synctest.Wait()
		if after := a.mu.cur.filled.Load() - a.End(); during > maxPiece || after <= maxPiece {
			t.Errorf("%d zeros during a sync, and %d after it", during, after)
		}
	})
}

// Syncs are slow during a burst of zeros, so a long one lets appends pile up.
func TestZerosOfAnOldLogComeInShortBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := openFlushed(t)
		a.prepared.since.Store(-1 << 30) // as after a GiB of appends
		var bursts []int64
		for filled := int64(0); len(bursts) < 3; {
			appendBody(t, a, maxZeroedSync/2)
			if err := a.Commit(t.Context(), a.End()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * pollInterval)
			synctest.Wait()
			if now := a.mu.cur.filled.Load(); now > filled {
				bursts, filled = append(bursts, now-max(filled, a.End())), now
			}
		}
		if bursts[0] > 4<<20 || bursts[2] > 3<<20 || bursts[2] < 1<<20 {
			t.Errorf("bursts of %v bytes", bursts)
		}
	})
}
