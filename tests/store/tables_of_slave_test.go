package store_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/kv"
)

// A read can begin while its node is current, and go on after the node has deleted its log. These stores have no node,
// so their reads are always in that state.
func TestSlaveThatStartsOverDeniesNoKey(t *testing.T) {
	master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	atMaster, err := kv.Open(master, "settings")
	must(t, err)
	_, err = atMaster.Set(t.Context(), "key", []byte("value"))
	must(t, err)
	slave := newSlave(t, t.TempDir())
	atSlave, err := kv.Open(slave, "settings")
	must(t, err)
	copyLog := func() {
		t.Helper()
		replicate(t, slave, master, master.Stats().Written)
		if e, err := atSlave.Get(t.Context(), "key"); string(e.Value) != "value" || err != nil {
			t.Fatalf("the slave has the value %q: %v", e.Value, err)
		}
	}
	copyLog()

	must(t, parts.Of(slave).StartOver(t.Context()))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := atSlave.Get(ctx, "key"); !errors.Is(err, kv.ErrStale) {
		t.Errorf("Get at the empty slave returns %v, want a wait", err)
	}
	if list, err := kv.Tables(ctx, slave); !errors.Is(err, kv.ErrStale) {
		t.Errorf("the empty slave has the tables %v: %v", list, err)
	}
	copyLog()
}
