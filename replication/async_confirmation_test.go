package replication_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// Asynchronous appends wait for slaves in batches, but each of them has its own result.

// callback is the result of an asynchronous append, with the state of the store at that time.
type callback struct {
	outcome
	took    time.Duration
	visible int64
}

// appendAsync begins an append whose result goes to a channel, which must have room for it.
func (m *machine) appendAsync(size int, d warmlog.Durability, results chan<- callback) {
	began, store := time.Now(), m.store
	parts.Of(store).AppendAsync(storetest.Message("unread", 0, 0, size), d == warmlog.Flushed,
		func(at parts.Appended, err error) {
			results <- callback{outcome{warmlog.Appended(at), err}, time.Since(began), parts.Of(store).Ends().Visible}
		})
}

// receiveInOrder returns as many results as their channel has room for. They must have the order of the appends.
func receiveInOrder(t *testing.T, results chan callback) (all []callback) {
	t.Helper()
	for i := range int64(cap(results)) {
		got := waitfor.Receive(t, "a callback", results)
		if got.at.QueueOffset != i {
			t.Fatalf("callback %d: %+v", i, got)
		}
		all = append(all, got)
	}
	return all
}

func TestAsyncAppendsFailAfterOneTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1, deadAfter: time.Hour})
		master := g.members[0]
		g.members[1].hang()
		results := make(chan callback, 30)
		for range cap(results) {
			master.appendAsync(10, warmlog.StoreDefault, results)
			time.Sleep(latency)
		}
		for _, got := range receiveInOrder(t, results) {
			isLate := errors.Is(got.err, replication.ErrNotHeld) && errors.Is(got.err, context.DeadlineExceeded)
			if !isLate || got.took < defaultAckTimeout || got.took > defaultAckTimeout+moment {
				t.Fatalf("the append at %d ends after %v: %v", got.at.QueueOffset, got.took, got.err)
			}
		}
	})
}

func TestAsyncAppendsSucceedAsFarAsTheyAreConfirmed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const size = 200 << 10
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master := g.members[0]
		master.setPath(g.members[1], memnet.Fault{Rate: size * 5 / 4}) // the timeout is enough for three
		results := make(chan callback, 6)
		master.appendAsync(10, warmlog.StoreDefault, results)
		time.Sleep(latency) // the others arrive while it waits
		for range cap(results) - 1 {
			master.appendAsync(size, warmlog.StoreDefault, results)
		}
		all := receiveInOrder(t, results)
		for _, got := range all {
			if (got.err == nil) != (got.end() <= got.visible) {
				t.Errorf("an append up to %d, with a log that is visible up to %d: %v", got.end(), got.visible, got.err)
			}
		}
		if first, last := all[1], all[len(all)-1]; first.err != nil || first.took > 2*time.Second || last.err == nil {
			t.Errorf("the first large append: %v after %v; the last one: %v", first.err, first.took, last.err)
		}
	})
}

// The second append is confirmed while the first one still waits for the disk of the master.
func TestAsyncCallbacksKeepTheirOrder(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := startGroup(t, groupOptions{size: 2, acks: 1}).members[0]
		resume := master.stallSyncs()
		results := make(chan callback, 2)
		for _, d := range []warmlog.Durability{warmlog.Flushed, warmlog.Written} {
			master.appendAsync(10, d, results)
			time.Sleep(moment)
		}
		resume()
		for _, got := range receiveInOrder(t, results) {
			must(t, got.err)
		}
	})
}
