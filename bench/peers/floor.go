package main

import (
	"bufio"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
)

// floorStore is the work without an engine: one file of records of equal size, without index or checksums.
type floorStore struct {
	usage
	file   *os.File
	buffer *bufio.Writer
	mapped []byte
}

func openFloor(dir string, u usage) (store, error) {
	flags := os.O_RDWR | os.O_CREATE
	if u.durable {
		flags |= syscall.O_DSYNC
	}
	f, err := os.OpenFile(filepath.Join(dir, "log"), flags, 0o600)
	if err != nil {
		return nil, err
	}
	end := int64(u.stored * u.size)
	s := &floorStore{usage: u, file: f, buffer: bufio.NewWriterSize(io.NewOffsetWriter(f, end), 64<<10)}
	if u.durable { // a write over zeros needs no sync of metadata
		_, err = f.WriteAt(make([]byte, u.capacity*u.size), end)
	}
	if err == nil {
		s.mapped, err = syscall.Mmap(int(f.Fd()), 0, (u.stored+u.capacity)*u.size, syscall.PROT_READ, syscall.MAP_SHARED)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return s, nil
}

func (s *floorStore) append(records [][]byte) error {
	for _, r := range records {
		if _, err := s.buffer.Write(r); err != nil {
			return err
		}
	}
	if s.durable || s.batched {
		return s.buffer.Flush()
	}
	return nil
}

func (s *floorStore) reader() readFunc {
	buffer := make([]byte, pullSize*s.size)
	return func(first, n int, visit func([]byte)) error {
		b := s.mapped[first*s.size:]
		if s.cold && first < s.stored {
			b = buffer[:n*s.size]
			if _, err := s.file.ReadAt(b, int64(first*s.size)); err != nil {
				return err
			}
		}
		for i := range n {
			visit(b[i*s.size:][:s.size])
		}
		return nil
	}
}

func (s *floorStore) Close() error {
	return errors.Join(s.buffer.Flush(), syscall.Munmap(s.mapped), s.file.Close())
}
