//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// imageBytes is the size of the disk. The image is sparse: it takes memory for each block that was ever written.
const imageBytes = 32 << 30

// volume is an image, served as a FUSE file, and mounted through a loop device.
type volume struct {
	dir    string // of both mount points
	queue  queue
	server *fuse.Server
}

func (v *volume) fuseDir() string { return filepath.Join(v.dir, "fuse") }
func (v *volume) ext4Dir() string { return filepath.Join(v.dir, "ext4") }

// mount creates the volume. The caller must call remove, also after an error.
func (v *volume) mount() (err error) {
	if v.dir, err = os.MkdirTemp("", "warmlog-volume-"); err != nil {
		return err
	}
	if err := errors.Join(os.Mkdir(v.fuseDir(), 0o700), os.Mkdir(v.ext4Dir(), 0o700)); err != nil {
		return err
	}
	image, err := newImage()
	if err != nil {
		return err
	}
	file := &slowFile{image: image, queue: &v.queue}
	if v.server, err = file.serve(v.fuseDir()); err != nil {
		return need{"FUSE", err}
	}
	// The kernel frees the loop device of mount(8) with the file system.
	if err := run("mount", "-t", "ext4", "-o", "loop", filepath.Join(v.fuseDir(), fileName), v.ext4Dir()); err != nil {
		return need{"permission to mount loop devices", err}
	}
	// Without direct I/O, a loop device passes on one request at a time.
	if err := run("sh", "-c", `losetup --direct-io=on "$(findmnt -no SOURCE "$0")"`, v.ext4Dir()); err != nil {
		return need{"loop devices with direct I/O", err}
	}
	return nil
}

// newImage returns a file with an empty ext4. The file is in memory, and is freed however the program ends.
//
// A file on a disk would pass the delays of that disk on to the volume. The kernel can evict its pages at any time, and
// a read of them has then held up all requests for 360 ms.
func newImage() (*os.File, error) {
	fd, err := unix.MemfdCreate("image", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, need{"files in memory", err}
	}
	image := os.NewFile(uintptr(fd), fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd))
	if err := image.Truncate(imageBytes); err != nil {
		return nil, err
	}
	// The kernel would initialize a lazy file system in the background, during the measurement. Without
	// blocks that are reserved for root, a benchmark can occupy all those that it does not want to be written.
	return image, run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0", image.Name())
}

// remove undoes as much as mount has done. It serves the disk until the last file on it is closed.
func (v *volume) remove() error {
	if v.dir == "" {
		return nil
	}
	v.queue.setLimits(limits{})
	for _, dir := range []string{v.ext4Dir(), v.fuseDir()} {
		_ = unix.Unmount(dir, unix.MNT_DETACH) // if the directory stays mounted, the next step fails
		// This also detaches the copies of the mount in other mount namespaces.
		if err := os.Remove(dir); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	err := os.Remove(v.dir)
	if v.server != nil {
		v.server.Wait()
	}
	return err
}

func run(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}
