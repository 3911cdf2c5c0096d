package store_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
)

func TestLockedRunsWithTheLockAndCanRefuseTheStore(t *testing.T) {
	dir := t.TempDir()
	refused := errors.New("refused")
	locked := func() error {
		if _, err := warmlog.Open(dir, warmlog.Options{}); !errors.Is(err, warmlog.ErrInUse) {
			t.Errorf("a second Open during Locked: %v, want ErrInUse", err)
		}
		return refused
	}
	if _, err := warmlog.Open(dir, warmlog.Options{Events: warmlog.Events{Locked: locked}}); !errors.Is(err, refused) {
		t.Fatalf("Open: %v, want the error of Locked", err)
	}
	if _, err := os.Stat(filepath.Join(dir, "commitlog")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the refused store has a commit log: %v", err)
	}
	store, err := warmlog.Open(dir, warmlog.Options{})
	if err != nil {
		t.Fatalf("the refusal has not released the lock: %v", err)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
}
