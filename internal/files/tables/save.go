package tables

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// File writes one of the files and its backup. It must not be used concurrently.
type File struct {
	path string
	good bool // the file at path was decoded, or written by Save
	last []byte
	// hasOlderBackup is set if the backup lacks the change of the last Save.
	hasOlderBackup bool
}

// NewFile returns the file at a path. from is the Origin that Load returned, or zero if there was no file. With it, a
// corrupt file never replaces the backup.
func NewFile(path string, from Origin) *File { return &File{path: path, good: from.Path == path} }

// Save replaces the content of the file, and the backup by the content before. It returns when both are on disk. A
// crash at any moment leaves one of them complete, and Load finds it:
//
//	write and sync a temporary file
//	make the file the backup, unless it is corrupt
//	rename the temporary file to the file
//
// The file gets a checksum. Content that is the same as before is not written again.
func (f *File) Save(text []byte) error {
	if f.good && f.last != nil && bytes.Equal(text, f.last) {
		return nil
	}
	if err := f.write(text); err != nil {
		return err
	}
	f.good, f.last, f.hasOlderBackup = true, bytes.Clone(text), true
	return nil
}

func (f *File) write(text []byte) error {
	if err := fsutil.MkdirAll(filepath.Dir(f.path), 0o750); err != nil {
		return err
	}
	temp := f.path + ".tmp"
	err := writeSynced(temp, layout.AddChecksum(text))
	if err == nil && f.good {
		err = f.backUp()
	}
	if err == nil {
		err = os.Rename(temp, f.path)
	}
	if err != nil {
		_ = os.Remove(temp)
	} else {
		err = fsutil.SyncDir(filepath.Dir(f.path))
	}
	if err != nil {
		return fmt.Errorf("save %s: %w", f.path, err)
	}
	return nil
}

// RenewBackup gives the backup the content of the last Save. It follows a change that must outlast the loss of the
// file, because the content before would skip or delete messages, or allow more.
func (f *File) RenewBackup() error {
	if !f.hasOlderBackup {
		return nil
	}
	err := f.write(f.last)
	f.hasOlderBackup = err != nil
	return err
}

func writeSynced(path string, text []byte) error {
	f, err := fsutil.Create(path)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// backUp makes the file its own backup, and keeps it in place.
func (f *File) backUp() error {
	next := f.path + backupSuffix + ".tmp"
	if err := os.Remove(next); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err := os.Link(f.path, next)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // the file was removed: keep the last backup
	case err != nil: // the file system has no hard links
		return os.Rename(f.path, f.path+backupSuffix)
	}
	return os.Rename(next, f.path+backupSuffix)
}
