package layout

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Linux lacks the commands of macOS, so both systems get locks of the process here.
func TestLockOfTheProcessExcludesItselfAndOthers(t *testing.T) {
	for _, system := range []string{"darwin", "freebsd"} {
		t.Run(system, func(t *testing.T) {
			lockSystem = system
			defer func() { lockSystem = "linux" }()
			s, alias := Store(t.TempDir()), filepath.Join(t.TempDir(), "alias")
			// A query through this description meets the lock as another process would.
			other, err := os.Create(s.Lock())
			if err = errors.Join(err, os.Symlink(string(s), alias)); err != nil {
				t.Fatal(err)
			}
			defer other.Close()
			excludesOthers := func() bool {
				lock := firstByte()
				return unix.FcntlFlock(other.Fd(), unix.F_OFD_GETLK, lock) == nil && int(lock.Pid) == os.Getpid()
			}
			l, err := AcquireLock(s)
			if err != nil {
				t.Fatal(err)
			}
			for _, again := range []Store{s, Store(alias)} {
				if _, err := AcquireLock(again); !errors.Is(err, ErrLocked) {
					t.Errorf("second lock of %s: %v", again, err)
				}
				if held, _, err := LockHolder(again.Lock()); !held || err != nil {
					t.Errorf("holder of %s: %v, %v", again, held, err)
				}
			}
			if !excludesOthers() {
				t.Error("an attempt or a query has dropped the lock")
			}
			if err := l.Release(); err != nil || excludesOthers() {
				t.Errorf("not released: %v", err)
			}
			if held, _, err := LockHolder(s.Lock()); held || err != nil {
				t.Errorf("holder after the release: %v, %v", held, err)
			}
		})
	}
}
