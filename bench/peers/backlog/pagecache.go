package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/warmlog/warmlog/pagecache"
	"golang.org/x/sys/unix"
)

const (
	writebackInterval = time.Second
	// openEnd is the number of bytes at the end of a file that writeback omits. An append to a page that is being
	// written can have to wait for the disk.
	openEnd = 128 << 10
)

// writeBack starts the writeback of the files that have grown, once a second until the context ends. It does what the
// kernel's flusher threads do: it waits for no write, and commits no journal.
//
// The kernel derives its thresholds for dirty pages from the memory of the whole machine, and ignores a limit of cgroup
// v1. So a broker that never syncs fills its small page cache with dirty pages. Its appends then wait in reclaim until
// the disk has written them. ../README.md has the effect on Kafka.
func writeBack(ctx context.Context, dir string) error {
	sizes := map[string]int64{}
	for {
		if err := sleep(ctx, writebackInterval); err != nil {
			return err
		}
		err := eachFile(dir, func(path string, size int64) error {
			if size == sizes[path] || size <= openEnd {
				return nil
			}
			sizes[path] = size
			return withFile(path, func(f *os.File) error {
				return unix.SyncFileRange(int(f.Fd()), 0, size-openEnd, unix.SYNC_FILE_RANGE_WRITE)
			})
		})
		if err != nil {
			return fmt.Errorf("start writeback: %w", err)
		}
	}
}

// evictFiles removes the files below a directory from the page cache. Pages that the broker has mapped stay.
func evictFiles(dir string) error {
	return eachFile(dir, func(path string, _ int64) error { return withFile(path, pagecache.Evict) })
}

// eachFile visits the regular files below a directory. It skips those that the broker has just removed.
func eachFile(dir string, visit func(path string, size int64) error) error {
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			err = visit(path, info.Size())
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func withFile(path string, use func(*os.File) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := use(f); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
