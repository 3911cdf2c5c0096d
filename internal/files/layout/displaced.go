package layout

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
)

// An open file outlasts its name and its mount. Writes and syncs still succeed, although the next Open will not find
// their bytes. A file system that has failed reports nothing either, until a file is used. So a writer has to ask.

// ErrDisplaced is returned if the path of an open file no longer leads to that file.
var ErrDisplaced = errors.New("was deleted, moved, replaced or unmounted while the store was open")

// CheckPlace returns an error if a path no longer leads to an open file, or if its file system has failed. With a nil
// file, the path only has to exist. An error that proves neither, such as a lack of memory, is ignored.
func CheckPlace(f *os.File, path string) error {
	named, err := os.Stat(path)
	if isAnyOf(err, syscall.ENOENT, syscall.ENOTDIR, syscall.ELOOP) {
		return fmt.Errorf("%s %w", path, ErrDisplaced)
	}
	if err != nil || f == nil {
		return diskFailure(err)
	}
	opened, err := f.Stat()
	if err == nil && !os.SameFile(named, opened) {
		return fmt.Errorf("%s %w", path, ErrDisplaced)
	}
	return diskFailure(err)
}

// CheckDisk returns an error if the file system of a file has failed, or has become read-only. It opens the file for
// writing, and writes nothing: stat and statfs still succeed on an ext4 that has shut down.
//
// The process must not have locked the file, because some systems release a lock with any descriptor of its file.
func CheckDisk(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err == nil {
		err = f.Close()
	}
	return diskFailure(err)
}

// diskFailure returns an error if that means that a file system is out of service, and otherwise nil.
func diskFailure(err error) error {
	if isAnyOf(err, syscall.EIO, syscall.EROFS, syscall.ESTALE, syscall.ENODEV, syscall.ENOTCONN) {
		return fmt.Errorf("the file system has failed: %w", err)
	}
	return nil
}

func isAnyOf(err error, codes ...syscall.Errno) bool {
	code, ok := errors.AsType[syscall.Errno](err)
	return ok && slices.Contains(codes, code)
}

// CheckPlace is [CheckPlace] for the lock file. Without that file, the lock keeps no other process out.
func (l *Lock) CheckPlace() error { return CheckPlace(l.file, l.file.Name()) }

// CheckPlace is [CheckPlace] for the state file.
func (f *StateFile) CheckPlace() error { return CheckPlace(f.file, f.file.Name()) }
