package commitlog

import (
	"errors"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/disktest"
)

// While a checkpoint uses the reserve of a full disk, the space that is free belongs to it, and not to appends.
func TestAppendsLeaveTheSpareWhileOthersSpend(t *testing.T) {
	l, err := Open(disktest.Tmpfs.New(t, 4), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a, err := l.OpenAppender(0, 0, 0, AppendOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	appendBody(t, a, 1)
	var refused int64
	for err == nil {
		refused += pageSize
		err = a.Room(refused)
	}
	if !errors.Is(err, ErrNoSpace) {
		t.Fatal(err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	err = a.prepared.space.Spend(func() error {
		if !a.prepared.space.IsSpending() {
			return syscall.ENOSPC
		}
		return a.reserveLocked(demand{here: refused})
	})
	if !errors.Is(err, ErrNoSpace) {
		t.Errorf("an append of %d bytes was refused before, and now got %v", refused, err)
	}
}
