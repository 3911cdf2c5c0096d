package repair_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// waitingRead is a reader of a corrupt record, in a store with a connected replica that does not answer by itself.
type waitingRead struct {
	*warmlog.Store
	repairer   *repair.Repairer
	disconnect func()
	read       func(context.Context) error
}

// eachWaitingRead runs a test for each reader, on a simulated clock.
func eachWaitingRead(t *testing.T, test func(*testing.T, waitingRead)) {
	storetest.Each(t, storetest.Readers, func(t *testing.T, read storetest.Read) {
		synctest.Test(t, func(t *testing.T) {
			w := waitingRead{Store: open(t, t.TempDir(), getmessage.Master)}
			victim := storetest.AppendWanted(t, w.Store, "orders", 10, 100)[5]
			storetest.AwaitAged(t, w.Store)
			storetest.FlipInLog(t, w.Dir(), segmentSize, victim.Physical+storetest.InBody)
			w.repairer = parts.Of(w.Store).Repair
			w.disconnect = w.repairer.Connect("silent")
			w.read = func(ctx context.Context) error { return read(ctx, w.Store, victim) }
			test(t, w)
		})
	})
}

// takes checks the duration and the error of a read.
func (w waitingRead) takes(ctx context.Context, t *testing.T, low, high time.Duration, want error) {
	t.Helper()
	began := time.Now()
	if err := w.read(ctx); !errors.Is(err, want) || time.Since(began) < low || time.Since(began) > high {
		t.Errorf("after %v: %v; want %v after %v to %v", time.Since(began), err, want, low, high)
	}
}

// A search and the read of its result each wait once.
func TestWaitForASilentReplicaIsBoundedAndNotRepeated(t *testing.T) {
	eachWaitingRead(t, func(t *testing.T, w waitingRead) {
		w.takes(t.Context(), t, repair.MaxWait, 2*repair.MaxWait, message.ErrBodyCRC)
		w.takes(t.Context(), t, 0, 0, message.ErrBodyCRC)
	})
}

func TestWaitEndsWhenNoReplicaHasTheRecord(t *testing.T) {
	eachWaitingRead(t, func(t *testing.T, w waitingRead) {
		askInVain := func() { w.repairer.AskAll(t.Context(), func(corrupt.Range) {}) }
		time.AfterFunc(time.Second, askInVain)
		w.takes(t.Context(), t, time.Second, time.Second, message.ErrBodyCRC)

		synctest.Wait() // for the end of AskAll, which could otherwise ask in the next round
		w.repairer.Renew()
		time.AfterFunc(time.Second, w.disconnect)
		w.takes(t.Context(), t, time.Second, time.Second, message.ErrBodyCRC)
	})
}

// The reader would skip the message for good, although the replica may have it.
func TestInterruptedWaitGivesNoRecordUp(t *testing.T) {
	eachWaitingRead(t, func(t *testing.T, w waitingRead) {
		time.AfterFunc(time.Second, func() { _ = w.Close() })
		w.takes(t.Context(), t, time.Second, time.Second, warmlog.ErrClosed)
		synctest.Wait()
	})
}

func TestRangeOfAWaitingReaderIsAskedForFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newMaster(t)
		for _, i := range []int{2, 4, 6} {
			r.flip(r.at[i] + storetest.InBody)
		}
		_, err := r.repairer().Verify(t.Context(), 0, r.at[records])
		must(t, err)
		defer r.repairer().Connect("slave")()
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error)
		go func() {
			_, err := r.repairer().Await(ctx, r.at[6])
			result <- err
		}()
		synctest.Wait()
		r.repairer().AskAll(ctx, func(listed corrupt.Range) {
			if cancel(); listed.From != r.at[6] {
				t.Errorf("the range at %d is asked for before that at %d", listed.From, r.at[6])
			}
		})
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Errorf("the wait ends with %v", err)
		}
	})
}
