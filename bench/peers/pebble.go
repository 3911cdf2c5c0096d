package main

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

type pebbleStore struct {
	*pebble.DB
	write *pebble.WriteOptions
}

type quietLogger struct{ pebble.Logger }

func (quietLogger) Infof(string, ...any) {}

func openPebble(dir string, u usage) (store, error) {
	const memTable = 64 << 20 // as in CockroachDB
	o := &pebble.Options{
		FormatMajorVersion: pebble.FormatNewest,
		MemTableSize:       memTable,
		CacheSize:          int64(2 * (memTable + u.capacity*u.size)), // memtables count against the cache
		Logger:             quietLogger{pebble.DefaultLogger},
	}
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	db, err := pebble.Open(dir, o)
	return pebbleStore{db, &pebble.WriteOptions{Sync: u.durable}}, err
}

func (s pebbleStore) append(records [][]byte) error {
	b := s.NewBatch()
	defer b.Close()
	for _, r := range records {
		if err := b.Set(r[:numberSize], r, nil); err != nil {
			return err
		}
	}
	return b.Commit(s.write)
}

func (s pebbleStore) reader() readFunc {
	key := make([]byte, numberSize)
	return func(first, n int, visit func([]byte)) error {
		setNumber(key, first)
		if n == 1 {
			r, closer, err := s.Get(key)
			if err != nil {
				return err
			}
			visit(r)
			return closer.Close()
		}
		it, err := s.NewIter(nil)
		if err != nil {
			return err
		}
		for ok := it.SeekGE(key); ok; ok = n > 0 && it.Next() {
			visit(it.Value())
			n--
		}
		return it.Close()
	}
}

// Close flushes the memtable, so that the next Open has no log to replay.
func (s pebbleStore) Close() error { return errors.Join(s.Flush(), s.DB.Close()) }
