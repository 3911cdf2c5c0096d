package main

import (
	"github.com/tidwall/wal"
)

type tidwallStore struct {
	*wal.Log
	batch wal.Batch
	last  uint64
}

func openTidwall(dir string, u usage) (store, error) {
	o := *wal.DefaultOptions
	o.NoSync, o.NoCopy = !u.durable, true
	// With the default of two segments, most random reads would load a whole segment.
	o.SegmentCacheSize += u.stored * u.size / o.SegmentSize
	l, err := wal.Open(dir, &o)
	return &tidwallStore{Log: l, last: uint64(u.stored)}, err
}

func (s *tidwallStore) append(records [][]byte) error {
	for _, r := range records {
		s.last++
		s.batch.Write(s.last, r)
	}
	return s.WriteBatch(&s.batch) // clears the batch
}

func (s *tidwallStore) reader() readFunc {
	return func(first, n int, visit func([]byte)) error {
		for i := range n {
			r, err := s.Read(uint64(first + i + 1))
			if err != nil {
				return err
			}
			visit(r)
		}
		return nil
	}
}
