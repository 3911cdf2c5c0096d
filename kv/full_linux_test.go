package kv_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
)

// cram appends messages until the store refuses the smallest one.
func (f *fixture) cram() {
	f.t.Helper()
	for _, bytes := range []int{20_000, 0} {
		var err error
		for err == nil {
			_, err = f.store.Append(f.t.Context(), &message.Message{Topic: "orders", Body: make([]byte, bytes)})
		}
		is(f.t, err, warmlog.ErrNoSpace)
	}
}

func TestEachKeyCanBeDeletedOnAFullDisk(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	storetest.Each(t, map[string]warmlog.Retention{
		"no limit": {}, "refuse above": {RefuseAbove: 70},
	}, func(t *testing.T, limits warmlog.Retention) {
		f := fixtureAt(t, filepath.Join(disktest.Tmpfs.New(t, 16), "store"), warmlog.Options{Retention: limits})
		all := f.setMany("k", 10_000, 1) // their deletes take far more than any margin
		f.cram()
		f.reopen()
		f.cram()
		_, err := f.Set(t.Context(), "new", make([]byte, 1000))
		is(t, err, warmlog.ErrNoSpace)
		must(t, f.Delete(t.Context(), "absent"))
		for key, h := range all {
			must(t, f.DeleteIf(t.Context(), key, h.version))
		}
		f.has(state{})
	})
}

func TestValuesDoNotKeepAFullDiskFromGettingFree(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	disk := disktest.Tmpfs.New(t, 16)
	f := fixtureAt(t, filepath.Join(disk, "store"), warmlog.Options{})
	want := f.setMany("k", 1000, 1000)
	f.fill(20)
	must(t, f.store.Checkpoint(t.Context()))
	storetest.FillDisk(t, f.store, disk) // another program takes all that is not allocated
	f.cram()
	must(t, f.Delete(t.Context(), "k00000"))
	delete(want, "k00000")
	end, err := f.store.QueueEnd(t.Context(), "orders", 0)
	must(t, errors.Join(err, f.store.Trim(t.Context(), "orders", 0, end)))
	f.retain()
	want["new"] = held{"1", f.set("new", "1")}
	f.has(want)
}

func TestTablesAloneDoNotFillTheDisk(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	f := fixtureAt(t, filepath.Join(disktest.Tmpfs.New(t, 16), "store"), warmlog.Options{})
	value, keys := make([]byte, 10_000), 0
	var err error
	for ; err == nil; keys++ {
		_, err = f.Set(t.Context(), fmt.Sprint(keys), value)
	}
	is(t, err, kv.ErrFull)
	for i := range 20 * keys { // five times the disk
		key := fmt.Sprint(i % (keys / 2))
		if _, err = f.Set(t.Context(), key, value); errors.Is(err, warmlog.ErrNoSpace) {
			f.retain()
			_, err = f.Set(t.Context(), key, value)
		}
		must(t, err)
	}
	if intact, lost := f.listed(); intact != keys-1 || len(lost) > 0 {
		t.Errorf("the table has %d of %d keys, and the lost ones %q", intact, keys-1, lost)
	}
}
