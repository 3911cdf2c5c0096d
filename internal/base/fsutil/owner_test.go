package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

var service = Owner{User: 61234, Group: 61235}

func directoryOfService(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if os.Geteuid() != 0 || os.Chown(dir, service.User, service.Group) != nil {
		t.Skip("needs root")
	}
	return dir
}

func wantOwner(t *testing.T, path string, want Owner) {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Error(err)
	} else if got := OwnerOf(info); got != want {
		t.Errorf("%s belongs to %v, want %v", path, got, want)
	}
}

func TestFilesOfRootGetTheOwnerOfTheirDirectory(t *testing.T) {
	dir := directoryOfService(t)
	var callers sync.WaitGroup
	for n := range 64 {
		callers.Go(func() {
			for topic := range 20 {
				file := filepath.Join(dir, strconv.Itoa(topic), "queue", strconv.Itoa(n))
				if err := errors.Join(MkdirAll(filepath.Dir(file), 0o755), WriteFile(file, nil, 0o600)); err != nil {
					t.Error(err)
				}
				wantOwner(t, file, service)
			}
		})
	}
	callers.Wait()
	f, err := CreateUnnamed(filepath.Join(dir, "segment"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(Link(f), f.Close()); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"0", "0/queue", "segment"} {
		wantOwner(t, filepath.Join(dir, path), service)
	}
	if _, err := OpenFile(f.Name(), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644); !errors.Is(err, fs.ErrExist) {
		t.Errorf("the exclusive creation of an existing file: %v", err)
	}
	if err := MkdirAll(f.Name(), 0o755); err == nil {
		t.Error("a file counts as a directory")
	}
}

func TestOnlyAFullQuotaFailsTheChangeOfAnOwner(t *testing.T) {
	stat := func() (fs.FileInfo, error) { return os.Stat("/") }
	if info, err := stat(); err != nil || !OwnerOf(info).IsRoot() {
		t.Skip("needs a root directory that belongs to root")
	}
	for refusal, want := range map[syscall.Errno]error{
		syscall.EPERM: nil, syscall.EINVAL: nil, syscall.ENOSYS: nil, syscall.EOVERFLOW: nil, syscall.EIO: nil,
		syscall.EDQUOT: syscall.EDQUOT, syscall.ENOSPC: syscall.ENOSPC,
	} {
		if err := service.give(stat, func(int, int) error { return refusal }); !errors.Is(err, want) {
			t.Errorf("after %v: %v, want %v", refusal, err, want)
		}
	}
}

func TestLinksGiveTheOwnerOfADirectoryNothingOfRoot(t *testing.T) {
	dir, private := directoryOfService(t), t.TempDir()
	secret := filepath.Join(private, "secret")
	err := errors.Join(os.WriteFile(secret, nil, 0o600), os.Link(secret, filepath.Join(dir, "hard")),
		os.Symlink(secret, filepath.Join(dir, "soft")), os.Symlink(private, filepath.Join(dir, "directory")))
	for _, path := range []string{"hard", "soft", "directory/new"} {
		err = errors.Join(err, WriteFile(filepath.Join(dir, path), nil, 0o600))
	}
	if err := errors.Join(err, MkdirAll(filepath.Join(dir, "directory"), 0o755)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{private, secret, filepath.Join(private, "new")} {
		if owner, ok := Foreign(path); ok {
			t.Errorf("%s belongs to %v", path, owner)
		}
	}
}
