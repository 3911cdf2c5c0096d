package main

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"github.com/warmlog/warmlog/bench/peers/internal/cloudvolume"
)

// disks has an empty directory for each replica.
type disks struct {
	dirs    [replicas]string
	volumes []*cloudvolume.Volume // empty on the local disk
}

// onLocalDisk calls use with directories that share the disk of -dir, and then deletes them.
func (b *bench) onLocalDisk(use func(disks) error) (err error) {
	parent, err := os.MkdirTemp(b.dir, "")
	if err != nil {
		return err
	}
	// The next subject must not wait for this deletion.
	defer func() { err = errors.Join(err, os.RemoveAll(parent), withFile(b.dir, (*os.File).Sync)) }()
	var d disks
	for i := range d.dirs {
		d.dirs[i] = filepath.Join(parent, strconv.Itoa(i))
		if err := os.Mkdir(d.dirs[i], 0o700); err != nil {
			return err
		}
	}
	return use(d)
}

// onVolumes calls use with a new cloud volume for each replica, and then removes them.
func (b *bench) onVolumes(use func(disks) error) (err error) {
	if b.volumeProgram == "" {
		if b.volumeProgram, err = cloudvolume.Build(b.dir); err != nil {
			return err
		}
	}
	var d disks
	defer func() {
		for _, v := range d.volumes {
			err = errors.Join(err, v.Remove())
		}
	}()
	for i := range d.dirs {
		v, err := cloudvolume.Mount(b.volumeProgram)
		if err != nil {
			return err
		}
		d.volumes, d.dirs[i] = append(d.volumes, v), filepath.Join(v.Dir, "data")
		if err := os.Mkdir(d.dirs[i], 0o700); err != nil {
			return err
		}
	}
	return use(d)
}
