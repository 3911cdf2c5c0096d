package main

import (
	"path/filepath"
	"syscall"

	"go.etcd.io/bbolt"
)

var bucket = []byte("log")

type boltStore struct{ *bbolt.DB }

func openBolt(dir string, u usage) (store, error) {
	var mmapFlags int
	if u.preload {
		mmapFlags = syscall.MAP_POPULATE // as in etcd; bbolt turns read-ahead off
	}
	db, err := bbolt.Open(filepath.Join(dir, "db"), 0o600, &bbolt.Options{
		NoSync:          !u.durable,
		NoGrowSync:      !u.durable,
		MmapFlags:       mmapFlags,
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: 1 << 30, // avoids remapping while the file grows
	})
	return boltStore{db}, err
}

func (s boltStore) append(records [][]byte) error {
	return s.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(bucket)
		if err != nil {
			return err
		}
		b.FillPercent = 1 // recommended for ascending keys
		for _, r := range records {
			if err := b.Put(r[:numberSize], r); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s boltStore) reader() readFunc {
	key := make([]byte, numberSize)
	return func(first, n int, visit func([]byte)) error {
		setNumber(key, first)
		return s.View(func(tx *bbolt.Tx) error {
			c := tx.Bucket(bucket).Cursor()
			_, r := c.Seek(key)
			visit(r)
			for range n - 1 {
				_, r = c.Next()
				visit(r)
			}
			return nil
		})
	}
}
