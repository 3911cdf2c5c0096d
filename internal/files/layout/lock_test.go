package layout

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestLockIsExclusiveWithinAProcess(t *testing.T) {
	s := Store(t.TempDir())
	stale := []byte(`{"pid":1,"host":"another","since":"2026-01-01T00:00:00Z"}`)
	if err := errors.Join(os.MkdirAll(filepath.Dir(s.Owner()), 0o755), os.WriteFile(s.Owner(), stale, 0o644), os.WriteFile(s.Lock(), []byte("lock"), 0o644)); err != nil {
		t.Fatal(err)
	}
	l, err := AcquireLock(s)
	if err != nil {
		t.Fatal("the owner file of a dead process keeps others out: ", err)
	}
	if _, err := AcquireLock(s); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), fmt.Sprintf("by process %d on ", os.Getpid())) {
		t.Fatal(err)
	}
	if held, _, err := LockHolder(s.Lock()); err != nil || !held {
		t.Fatal(held, err)
	}
	if err := l.Release(); err != nil {
		t.Fatal(err)
	}
	if o := readOwner(s.Owner()); o != (Owner{}) {
		t.Errorf("released, and still %v", o)
	}
	l, err = AcquireLock(s)
	if err != nil {
		t.Fatal(err)
	}
	l.Release()
}

func TestLockHolder(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	if held, _, err := LockHolder(path); held || err != nil {
		t.Errorf("no file: %v, %v", held, err)
	}
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if held, _, err := LockHolder(path); held || err != nil {
		t.Errorf("not locked: %v, %v", held, err)
	}
	_, set := lockCommands()
	lock := firstByte()
	if err := unix.FcntlFlock(f.Fd(), set, lock); err != nil {
		t.Fatal(err)
	}
	if held, _, err := LockHolder(path); !held || err != nil {
		t.Errorf("locked: %v, %v", held, err)
	}
	lock.Type = unix.F_UNLCK
	if err := unix.FcntlFlock(f.Fd(), set, lock); err != nil {
		t.Fatal(err)
	}
	if held, _, _ := LockHolder(path); held {
		t.Error("still held after unlocking: the query acquired the lock")
	}
}

// A lock that outlasted Close would keep the next writer from taking it, and read-only stores at an old synced offset.
func TestClosedStateFileIsFreeDespiteCopiedDescriptor(t *testing.T) {
	s := Store(t.TempDir())
	f, _, err := OpenState(s.State())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Update(func(*State) {}), f.SetSynced(100)); err != nil {
		t.Fatal(err)
	}
	if held, _, err := LockHolder(s.State()); !held || err != nil {
		t.Fatalf("the open file is not locked: %v", err)
	}
	copied, err := unix.Dup(int(f.file.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(copied)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if held, _, err := LockHolder(s.State()); held || err != nil {
		t.Errorf("the closed file is still locked: %v", err)
	}
}

// A process that is being started has copies of all descriptors of its parent. They do not hold a released lock.
func TestReleasedLockIsFreeDespiteCopiedDescriptor(t *testing.T) {
	s := Store(t.TempDir())
	l, err := AcquireLock(s)
	if err != nil {
		t.Fatal(err)
	}
	copied, err := unix.Dup(int(l.file.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(copied)
	if err := l.Release(); err != nil {
		t.Fatal(err)
	}
	if l, err = AcquireLock(s); err != nil {
		t.Fatal(err)
	}
	if err := l.Release(); err != nil {
		t.Fatal(err)
	}
}
