package layout

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// lockSystem selects the commands of lockCommands. Tests change it.
var lockSystem = runtime.GOOS

// lockCommands returns the fcntl commands that query and set a lock. Where possible the lock belongs to the open file
// description, so that no other descriptor of the file affects it. Both kinds of locks exclude each other.
func lockCommands() (get, set int) {
	switch lockSystem {
	case "linux":
		return 36, 37 // F_OFD_GETLK, F_OFD_SETLK
	case "darwin":
		return 92, 90 // the same, in sys/fcntl.h
	}
	return unix.F_GETLK, unix.F_SETLK
}

func firstByte() *unix.Flock_t {
	return &unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: 0, Len: 1}
}

// setLock acquires or releases a lock. It falls back to a lock of the process if the kernel has no other kind.
func setLock(f *os.File, lock *unix.Flock_t) error {
	_, set := lockCommands()
	return fcntlLock(f, set, unix.F_SETLK, lock)
}

// getLock replaces a lock by the one that conflicts with it.
func getLock(f *os.File, lock *unix.Flock_t) error {
	get, _ := lockCommands()
	return fcntlLock(f, get, unix.F_GETLK, lock)
}

func fcntlLock(f *os.File, command, fallback int, lock *unix.Flock_t) error {
	err := unix.FcntlFlock(f.Fd(), command, lock)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOTSUP) || errors.Is(err, unix.ENOTTY) {
		err = unix.FcntlFlock(f.Fd(), fallback, lock)
	}
	return os.NewSyscallError("fcntl", err)
}

// lockedFiles are the lock files that this process holds. A lock of the process does not exclude the process itself,
// and ends when any descriptor of the file is closed. So a file in the list is never opened again.
var lockedFiles struct {
	sync.Mutex // held from the lookup of a file until it is listed or closed
	list       []lockedFile
}

type lockedFile struct {
	file *os.File
	info fs.FileInfo
}

// isListedLocked reports whether this process holds the file at a path, under any name.
func isListedLocked(path string) bool {
	info, err := os.Stat(path)
	return err == nil && slices.ContainsFunc(lockedFiles.list, func(l lockedFile) bool {
		return os.SameFile(l.info, info)
	})
}

// lockFile opens or creates a file, and locks it. If the file is held, the error is ErrLocked.
func lockFile(path string) (*os.File, error) {
	lockedFiles.Lock()
	defer lockedFiles.Unlock()
	if isListedLocked(path) {
		return nil, ErrLocked
	}
	f, err := fsutil.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil {
		err = setLock(f, firstByte())
	}
	if err == nil {
		lockedFiles.list = append(lockedFiles.list, lockedFile{f, info})
		return f, nil
	}
	_ = f.Close()
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return nil, ErrLocked
	}
	return nil, &fs.PathError{Op: "lock", Path: path, Err: err}
}

// unlockFile releases and closes a file of lockFile.
func unlockFile(f *os.File) error {
	lockedFiles.Lock()
	defer lockedFiles.Unlock()
	lockedFiles.list = slices.DeleteFunc(lockedFiles.list, func(l lockedFile) bool { return l.file == f })
	return unlockAndClose(f)
}

// unlockAndClose releases the lock on the first byte of a file, if it has one. Close alone is not enough: a child
// process that is just being started has a copy of the descriptor.
func unlockAndClose(f *os.File) error {
	unlock := firstByte()
	unlock.Type = unix.F_UNLCK
	return errors.Join(setLock(f, unlock), f.Close())
}

// lockDirectory opens a directory, and locks it. If it is held, the error is an ErrLocked. The lock is that of flock,
// because an exclusive lock of fcntl needs a descriptor for writing, which a directory cannot have.
func lockDirectory(path string, how int) (*os.File, error) {
	dir, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	if err = unix.Flock(int(dir.Fd()), how|unix.LOCK_NB); err == nil {
		return dir, nil
	}
	_ = dir.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = ErrLocked
	}
	return nil, &fs.PathError{Op: "lock", Path: path, Err: err}
}

// unlockDirectory releases and closes a directory of lockDirectory. As in unlockAndClose, Close alone is not enough.
func unlockDirectory(dir *os.File) error {
	return errors.Join(os.NewSyscallError("flock", unix.Flock(int(dir.Fd()), unix.LOCK_UN)), dir.Close())
}

// LockHolder reports whether a process holds the lock file at a path, and its id. The id is 0 for this process, and if
// the kernel does not return it, as for locks of open file descriptions. LockHolder acquires nothing.
func LockHolder(path string) (held bool, pid int, err error) {
	lockedFiles.Lock()
	defer lockedFiles.Unlock()
	if isListedLocked(path) {
		return true, 0, nil
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, 0, nil
	}
	if err != nil {
		return false, 0, err
	}
	defer f.Close()
	lock := firstByte()
	if err := getLock(f, lock); err != nil {
		return false, 0, err
	}
	return lock.Type != unix.F_UNLCK, max(0, int(lock.Pid)), nil
}
