package store_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/kv"
)

// A read can begin while its node is current, and go on after the node has begun a new copy of the log. The slaves in
// this file have no node that would make a read wait, so each of their reads is in that state.

func settingsOf(t *testing.T, s *warmlog.Store) *kv.Table {
	t.Helper()
	table, err := kv.Open(s, "settings")
	must(t, err)
	return table
}

func setKey(t *testing.T, table *kv.Table, key string) kv.Version {
	t.Helper()
	version, err := table.Set(t.Context(), key, []byte("value"))
	must(t, err)
	return version
}

// readsWait checks that a slave denies neither a key nor its table.
func readsWait(t *testing.T, slave *warmlog.Store) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := settingsOf(t, slave).Get(ctx, "key"); !errors.Is(err, kv.ErrStale) {
		t.Errorf("Get returns %v, want a wait", err)
	}
	if list, err := kv.Tables(ctx, slave); !errors.Is(err, kv.ErrStale) {
		t.Errorf("Tables returns %v and %v, want a wait", list, err)
	}
}

func TestSlaveThatStartsOverDeniesNoKey(t *testing.T) {
	master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	setKey(t, settingsOf(t, master), "key")
	slave := newSlave(t, t.TempDir())
	copyLog := func() {
		t.Helper()
		replicate(t, slave, master, master.Stats().Written)
		if e, err := settingsOf(t, slave).Get(t.Context(), "key"); string(e.Value) != "value" || err != nil {
			t.Fatalf("the slave has the value %q: %v", e.Value, err)
		}
	}
	copyLog()
	must(t, parts.Of(slave).StartOver(t.Context()))
	readsWait(t, slave)
	copyLog()
}

// The master has deleted the value without a copy, because its table was dropped.
func TestNewSlaveShowsNoDropBeforeItsRecord(t *testing.T) {
	o := replicaOptions(warmlog.Written, getmessage.Master)
	o.Retention = warmlog.Retention{MaxBytes: 8 * replicaSegment}
	master := storetest.Create(t, t.TempDir(), storetest.ManualRetention(o))
	fillTo := func(segment int64) {
		for master.Stats().Written < segment*replicaSegment {
			_, err := master.Append(t.Context(), storetest.Message("busy", 0, 0, 1000))
			must(t, err)
		}
		_, err := master.Retain(t.Context())
		must(t, err)
	}
	other, err := kv.Open(master, "other")
	must(t, err)
	setKey(t, other, "key")
	fillTo(7)
	version, err := settingsOf(t, master).Set(t.Context(), "key", make([]byte, replicaSegment/2))
	must(t, err)
	fillTo(9) // writes a mark, and leaves that value behind, because it is large and young
	beforeDrop := master.Stats().Written
	must(t, settingsOf(t, master).Drop(t.Context()))
	fillTo(16)
	if begin := master.Stats().Min; begin <= int64(version) || begin >= beforeDrop {
		t.Fatalf("the log begins at %d, want between %d and %d", begin, version, beforeDrop)
	}

	slave := newSlave(t, t.TempDir())
	adopt(t, slave, master)
	replicate(t, slave, master, beforeDrop)
	readsWait(t, slave)
	replicate(t, slave, master, master.Stats().Written)
	if _, err := settingsOf(t, slave).Get(t.Context(), "key"); !errors.Is(err, kv.ErrNotFound) {
		t.Errorf("after the drop, Get returns %v", err)
	}
}

func TestWatchResumesAtASlaveThatLacksAnEarlierDrop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
		slave, atMaster := newSlave(t, t.TempDir()), settingsOf(t, master)
		setKey(t, atMaster, "dropped")
		replicate(t, slave, master, master.Stats().Written)
		must(t, atMaster.Drop(t.Context()))
		seen := setKey(t, atMaster, "seen")
		setKey(t, atMaster, "next")

		atSlave, ended := settingsOf(t, slave), make(chan struct{})
		go func() {
			defer close(ended)
			for e, err := range atSlave.Watch(t.Context(), "", seen) {
				if err == nil && e.Kind == kv.CaughtUp {
					continue
				}
				if err != nil || e.Key != "next" {
					t.Errorf("the watch goes on with the key %q: %v", e.Key, err)
				}
				return
			}
		}()
		synctest.Wait()
		replicate(t, slave, master, master.Stats().Written)
		<-ended
	})
}
