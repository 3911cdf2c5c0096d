package main

import (
	"errors"
	"io"

	"github.com/prometheus/prometheus/tsdb/wlog"
	"github.com/prometheus/prometheus/util/compression"
)

type wlogStore struct {
	*wlog.WL
	durable bool
	readers []io.Closer
}

func openWlog(dir string, u usage) (store, error) {
	w, err := wlog.New(nil, nil, dir, compression.None)
	return &wlogStore{WL: w, durable: u.durable}, err
}

func (s *wlogStore) append(records [][]byte) error {
	if err := s.Log(records...); err != nil || !s.durable {
		return err
	}
	return s.Sync()
}

// reader reads from the beginning of the log, because wlog has no index.
func (s *wlogStore) reader() readFunc {
	segments, err := wlog.NewSegmentsReader(s.Dir())
	if err != nil {
		return func(int, int, func([]byte)) error { return err }
	}
	s.readers = append(s.readers, segments)
	r := wlog.NewReader(segments)
	return func(_, n int, visit func([]byte)) error {
		for ; n > 0 && r.Next(); n-- {
			visit(r.Record())
		}
		return r.Err()
	}
}

func (s *wlogStore) Close() error {
	err := s.WL.Close()
	for _, r := range s.readers {
		err = errors.Join(err, r.Close())
	}
	return err
}
