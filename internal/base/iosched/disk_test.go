package iosched

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	kib, mib = 1 << 10, 1 << 20
	fast     = 200 * time.Microsecond
)

func volume(mibs float64) *device {
	return &device{bytesPerSecond: mibs * mib, latency: fast, burst: 10 * time.Millisecond}
}

// Times are those of the model, so they do not depend on the machine.
func TestSyncsAndBacklogShareAnyDisk(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8)) // a far volume needs several pieces at a time
	devices := map[string]func() *device{
		"volume":      func() *device { return volume(125) },
		"fast volume": func() *device { return volume(375) },
		"slow volume": func() *device { return volume(62) },
		"SSD":         func() *device { return &device{bytesPerSecond: 1000 * mib, latency: fast / 2} },
		"far volume":  func() *device { return &device{bytesPerSecond: 200 * mib, latency: 3 * time.Millisecond} },
	}
	loads := map[string]func() *model{
		"busy Flushed":  func() *model { return &model{syncBytes: 16 * kib, syncSteps: 1, readBytes: mib} },
		"quiet Flushed": func() *model { return &model{pause: 5 * time.Millisecond, syncSteps: 3, readBytes: mib} },
		"small reads":   func() *model { return &model{pause: time.Millisecond, syncSteps: 1, readBytes: 4 * kib} },
		"Written": func() *model {
			return &model{pause: 500 * time.Millisecond, syncBytes: 4 * mib, syncSteps: 3, readBytes: mib}
		},
	}
	for name, newDevice := range devices {
		for load, newModel := range loads {
			t.Run(name+"/"+load, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					m := newModel()
					m.device = newDevice()
					alone := m.run(time.Second, 0)
					m.run(time.Second, 32) // finds the rate
					beside := m.run(2*time.Second, 32)
					// Without turns, each step of a sync would wait for 32 reads.
					if beside.p99() > 3*alone.p99()+2*minTurnTime || beside.ofLeft < 0.55 {
						const format = "syncs take %v instead of %v; the reads get %.2f of what is left"
						t.Errorf(format, beside.p99(), alone.p99(), beside.ofLeft)
					}
				})
			})
		}
	}
}

// A volume delays nothing while it has budget left.
func TestBacklogStaysBelowTheLimitOfAVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &model{device: volume(125), pause: 5 * time.Millisecond, syncSteps: 1, readBytes: mib}
		o := m.run(10*time.Second, 4)
		undisturbed, _ := slices.BinarySearch(o.syncs, fast+1)
		if undisturbed < len(o.syncs)*9/10 || o.ofLeft < 0.8 {
			t.Errorf("%d of %d syncs have not waited; the reads got %.2f", undisturbed, len(o.syncs), o.ofLeft)
		}
	})
}

func TestRateFollowsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &model{device: volume(125), pause: 5 * time.Millisecond, syncSteps: 1, readBytes: mib}
		for _, mibs := range []float64{125, 5, 500, 60} {
			m.setSpeed(mibs * mib)
			m.run(10*time.Second, 4)
			if o := m.run(2*time.Second, 4); o.ofLeft < 0.6 {
				t.Errorf("at %v MiB a second, the reads get %.2f of what is left", mibs, o.ofLeft)
			}
		}
	})
}

// pieces transfers bytes, each piece in a millisecond, and returns the number of pieces.
func pieces(ctx context.Context, t *testing.T, d *Disk, work Work, n int64) (count int, err error) {
	next := int64(0)
	err = d.Transfer(ctx, work, n, func(from, to int64) error {
		if from != next || from%pageSize != 0 || to <= from {
			t.Errorf("a piece from %d to %d follows the byte %d", from, to, next)
		}
		next = to
		count++
		time.Sleep(time.Millisecond)
		return nil
	})
	if err == nil && next != n {
		t.Errorf("the pieces end at %d of %d bytes", next, n)
	}
	return count, err
}

func TestNothingWaitsWithoutAWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var idle, closing Disk
		idle.BeginSync(0)
		idle.EndSync(fast)
		time.Sleep(writerTime)
		closing.BeginSync(0)
		closing.Stop()
		for name, d := range map[string]*Disk{"nil": nil, "new": {}, "idle": &idle, "closing": &closing} {
			began := time.Now()
			n, err := pieces(t.Context(), t, d, Reads, 2*unpacedPiece+1)
			if n != 3 || err != nil || time.Since(began) != 3*time.Millisecond || d.IsPacing() {
				t.Errorf("%s: %d pieces in %v: %v", name, n, time.Since(began), err)
			}
		}
		if st := idle.Stats(); st != (Stats{}) {
			t.Errorf("%+v", st)
		}
	})
}

func TestEndlessSyncSlowsReadsButStarvesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d Disk
		d.BeginSync(0)
		n, err := pieces(t.Context(), t, &d, Reads, 4*minTurnBytes)
		if st := d.Stats(); n != 4 || err != nil || st != (Stats{IsSlowed: true, Slowed: 4 * maxYield}) {
			t.Errorf("%d pieces, %v, %+v", n, err, st)
		}
		time.Sleep(time.Second)
		_, _ = pieces(t.Context(), t, &d, Writes, 4*minTurnBytes)
		if st := d.Stats(); st != (Stats{Slowed: 4 * maxYield}) {
			t.Errorf("writes count as a backlog: %+v", st)
		}
	})
}

func TestKindsOfWorkTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d Disk
		d.BeginSync(0)
		var order []Work
		var running sync.WaitGroup
		for _, work := range []Work{Reads, Reads, Reads, Reads, Reads, Writes} {
			running.Go(func() {
				_ = d.Transfer(t.Context(), work, minTurnBytes, func(_, _ int64) error {
					d.mu.Lock()
					defer d.mu.Unlock()
					order = append(order, work)
					return nil
				})
			})
			synctest.Wait()
		}
		running.Wait()
		if want := []Work{Reads, Reads, Writes, Reads, Reads, Reads}; !slices.Equal(order, want) {
			t.Errorf("order %v, want %v", order, want)
		}
	})
}

func TestTransferEndsAtAnErrorAndFreesItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d Disk
		d.BeginSync(0)
		ctx, cancel := context.WithTimeout(t.Context(), maxYield*3/2)
		defer cancel()
		if n, err := pieces(ctx, t, &d, Reads, mib); n != 1 || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%d pieces: %v", n, err)
		}
		failure := errors.New("failure")
		if err := d.Transfer(t.Context(), Reads, mib, func(_, _ int64) error { return failure }); err != failure {
			t.Error(err)
		}
		if _, err := pieces(t.Context(), t, &d, Reads, mib); err != nil {
			t.Error(err)
		}
	})
}

func TestRateLimitCoversAllTransfers(t *testing.T) {
	for _, rate := range []int64{1000, mib, 1000 * mib} {
		synctest.Test(t, func(t *testing.T) {
			var d Disk
			d.SetRateLimit(rate)
			began := time.Now()
			var running sync.WaitGroup
			for range 2 {
				running.Go(func() { _, _ = pieces(t.Context(), t, &d, Reads, max(rate, 100*pageSize)) })
			}
			running.Wait()
			got := 2 * float64(max(rate, 100*pageSize)) / time.Since(began).Seconds()
			if got < 0.98*float64(rate) || got > 1.02*float64(rate) {
				t.Errorf("%.0f bytes a second with a limit of %d", got, rate)
			}
		})
	}
}

func TestTurnsYieldToAHoldAndLongSyncsToTheRunningPiece(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	synctest.Test(t, func(t *testing.T) {
		var d Disk
		d.EndSync(fast)
		release := d.Hold()
		var running sync.WaitGroup
		var began atomic.Int32
		for range 2 {
			running.Go(func() {
				_ = d.Transfer(t.Context(), Reads, 2*MinCost, func(_, _ int64) error {
					began.Add(1)
					time.Sleep(time.Millisecond)
					return nil
				})
			})
		}
		if synctest.Wait(); began.Load() != 0 {
			t.Error("a piece has begun during a hold")
		}
		release()
		if synctest.Wait(); began.Load() != 1 {
			t.Errorf("%d large pieces run", began.Load())
		}
		start := time.Now()
		d.BeginSync(longSync)
		if synctest.Wait(); time.Since(start) != time.Millisecond || began.Load() != 1 {
			t.Errorf("the sync has waited for %v, and %d pieces have begun", time.Since(start), began.Load())
		}
		d.EndSync(fast)
		running.Wait()
	})
}

// Each search for a higher rate delays some syncs. Once the limit is known, they are less than 1 %.
func TestRateRestsLongAtAKnownLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &model{device: volume(125), pause: 5 * time.Millisecond, syncSteps: 1, readBytes: mib}
		m.run(3*time.Second, 4)
		o := m.run(20*time.Second, 4)
		if o.p99() > 2*fast || o.ofLeft < 0.8 {
			t.Errorf("syncs take %v instead of %v; the reads got %.2f", o.p99(), fast, o.ofLeft)
		}
	})
}

// Most pieces of a checkpoint have no dirty page. Their speed is not that of the disk.
func TestSparsePiecesDoNotChangeTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d Disk
		d.BeginSync(0)
		for _, took := range []time.Duration{50 * time.Microsecond, 20 * time.Millisecond} {
			err := d.writeSparse(t.Context(), 64*mib, always(InTurns), func(_, _ int64) error {
				time.Sleep(took)
				return nil
			})
			if err != nil || d.Rate() != firstRate {
				t.Errorf("the rate is %.0f after pieces of %v: %v", d.Rate(), took, err)
			}
		}
	})
}

// A faster sync shortens the turns, also one that a piece is waiting to join.
func TestPieceIsNotEmptyWhenItsTurnHasShrunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d Disk
		d.EndSync(maxTurnTime)
		if _, err := pieces(t.Context(), t, &d, Reads, 2*minTurnBytes); err != nil {
			t.Fatal(err)
		}
		d.BeginSync(0)
		time.AfterFunc(maxYield/2, func() { d.EndSync(fast) })
		if _, err := pieces(t.Context(), t, &d, Reads, mib); err != nil {
			t.Error(err)
		}
	})
}

func TestYieldWaitsForOneSyncAndNotForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d Disk
		wantYield := func(when string, want time.Duration) {
			began := time.Now()
			if d.Yield(); time.Since(began) != want {
				t.Errorf("%s: %v, want %v", when, time.Since(began), want)
			}
		}
		defer d.Hold()() // as its caller does
		wantYield("without a sync", 0)
		d.BeginSync(0)
		time.AfterFunc(time.Millisecond, func() {
			d.EndSync(fast)
			d.BeginSync(0)
		})
		wantYield("during a series of syncs", time.Millisecond)
		synctest.Wait() // until the next one has begun
		wantYield("during an endless sync", maxYield)
	})
}
