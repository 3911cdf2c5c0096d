package main

import (
	"errors"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
)

type raftStore struct {
	*wal.WAL
	meta  *metadb.BoltMetaDB
	batch []*raft.Log
	last  uint64
}

func openRaftWAL(dir string, u usage) (store, error) {
	meta := new(metadb.BoltMetaDB)
	w, err := wal.Open(dir, wal.WithMetaStore(meta))
	return &raftStore{WAL: w, meta: meta, last: uint64(u.stored)}, err
}

func (s *raftStore) append(records [][]byte) error {
	for i, r := range records {
		if i == len(s.batch) {
			s.batch = append(s.batch, new(raft.Log))
		}
		s.last++
		s.batch[i].Index, s.batch[i].Data = s.last, r
	}
	return s.StoreLogs(s.batch[:len(records)])
}

func (s *raftStore) reader() readFunc {
	var entry raft.Log
	return func(first, n int, visit func([]byte)) error {
		for i := range n {
			if err := s.GetLog(uint64(first+i+1), &entry); err != nil {
				return err
			}
			visit(entry.Data)
		}
		return nil
	}
}

// Close also closes the metadata. raft-wal v0.4.0 leaves it locked, which blocks the next Open.
func (s *raftStore) Close() error { return errors.Join(s.WAL.Close(), s.meta.Close()) }
