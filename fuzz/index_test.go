package fuzz_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

// Bits of FuzzIndexFile's shape.
const (
	indexStore  = 0x1
	indexSecond = 0x2  // there is a second file
	indexPatch  = 0x4  // the bytes are changes to valid files: 2 bytes of position, 1 byte to xor
	indexAbort  = 0x8  // the store was not closed
	indexRaw    = 0x10 // the second file has its own size
	indexWindow = 0x20 // the time range is close to the times of the log; else any
	indexAsk    = 6    // shift of 2 bits that select the query
)

var indexNames = []string{"20231114221320123", "20231114221320999"}

// indexedStore is a store whose index files are rewritten for each input.
type indexedStore struct {
	dir   string
	log   *madeLog
	files fileSet
	right [2][]byte // valid files
	// written is the current content of the files.
	written [2][]byte
}

func newIndexedStores(f *testing.F) (all []*indexedStore) {
	for i, l := range []*madeLog{smallLog(0, 0), smallLog(2048, 6)} {
		s := &indexedStore{dir: f.TempDir(), log: l, files: fileSet{}}
		l.write(f, s.files, s.dir)
		l.writeQueues(f, s.files, s.dir, entriesPerFile, queueName{})
		// The first file has room for about half of the keys. The second one ends with the log.
		b := storetest.NewIndexFile(keyindex.LayoutOf(20), nil)
		for j := range l.records {
			rec := &l.records[j]
			v, err := message.Decode(rec.raw)
			if err != nil {
				f.Fatal(err)
			}
			for _, hash := range keyindex.KeyHashes(nil, &v, i == 1) {
				if b.Add(hash, rec.pos, rec.store) {
					continue
				}
				if s.right[0] == nil {
					s.right[0] = b.Image
				}
				b = storetest.NewIndexFile(b.Layout, &b.Header)
				b.Add(hash, rec.pos, rec.store)
			}
		}
		s.right[1] = b.Image
		all = append(all, s)
	}
	return all
}

// FuzzIndexFile uses any bytes as index files. All results of a search have the key. The results are complete if
// the comparison of index and log finds no corruption.
//
//fuzz:short 1000x
func FuzzIndexFile(f *testing.F) {
	stores := newIndexedStores(f)
	for i, s := range stores {
		shape := uint8(i)
		f.Add(s.right[0], s.right[1], shape|indexSecond, int64(0), int64(0), 0)
		f.Add(s.right[0], s.right[1], shape, int64(0), int64(0), 3)
		f.Add(s.right[1], []byte{}, shape|indexSecond|indexRaw, int64(5), int64(9), 1)
		f.Add([]byte{}, []byte{}, shape|indexSecond|indexPatch|indexWindow, int64(5), int64(9000), 2)
		for _, at := range []byte{3, 15, 23, 31, 35, 39, 43, 47, 60 + 3, 60 + 20 + 3, 60 + 20 + 11, 60 + 20 + 15, 60 + 20 + 19} {
			f.Add([]byte{0, at, 1}, []byte{0, at, 0x80}, shape|indexSecond|indexPatch, int64(0), int64(0), 0)
		}
	}
	for _, b := range seedFiles(f, 6000, "store/index/*") {
		f.Add(b, b[:400], uint8(indexSecond), int64(0), int64(0), 64)
	}
	f.Fuzz(func(t *testing.T, a, b []byte, shape uint8, from, to int64, most int) {
		defer watch(hangs)()
		s := stores[int(shape&indexStore)]
		s.prepare(t, [2][]byte{a, b}, shape)
		if shape&indexWindow != 0 {
			first := s.log.records[0].store
			from, to = first+from%20000, first+to%20000
		}
		s.check(t, shape, from, to, most)
	})
}

func (s *indexedStore) prepare(t *testing.T, content [2][]byte, shape uint8) {
	t.Helper()
	for i, name := range indexNames {
		path := filepath.Join(s.dir, "index", name)
		b := content[i]
		if shape&indexPatch != 0 {
			image := bytes.Clone(s.right[i])
			for ; len(b) >= 3; b = b[3:] {
				image[int(binary.BigEndian.Uint16(b))%len(image)] ^= b[2]
			}
			b = image
		}
		switch {
		case i == 1 && shape&indexSecond == 0:
			s.files.remove(t, path)
			s.written[i] = nil
			continue
		case i == 1 && shape&indexRaw == 0 && shape&indexPatch == 0:
			b = append(bytes.Clone(b[:min(len(b), len(content[0]))]), make([]byte, max(0, len(content[0])-len(b)))...)
		}
		s.files.write(t, path, b)
		s.written[i] = b
	}
	if abort := filepath.Join(s.dir, "abort"); shape&indexAbort != 0 {
		s.files.write(t, abort, nil)
	} else {
		s.files.remove(t, abort)
	}
}

func (s *indexedStore) check(t *testing.T, shape uint8, from, to int64, most int) {
	t.Helper()
	ctx := context.Background()
	index := keyindex.New(filepath.Join(s.dir, "index"), nil)
	// If index and log agree, a search must return what the log has.
	differs := s.compare(t, index)
	store, err := openStore(s.dir, warmlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	q := questions[int(uint(shape)>>indexAsk+uint(uint8(most))*4)%len(questions)]
	for _, window := range [][2]int64{{0, 0}, {from, to}} {
		q.From, q.To, q.Max = window[0], window[1], most
		s.ask(t, store, index, q, differs)
	}
	if most == 0 {
		if _, err := offline.Verify(ctx, store, nil, func(d *message.CorruptionError) {}); err != nil {
			t.Fatal(err)
		}
	}
}

var questions = []warmlog.KeyQuery{{Topic: "T", Key: "k"}, {Topic: "T", Key: "Aa"}, {Topic: "U", Key: "k"}, {Topic: "T", Key: "t"},
	{Topic: "T", Key: "u3"}, {Topic: "T", Key: "BB"}, {Topic: "T", Key: "T#tag"}, {Topic: "none", Key: "k"}}

// compare reports whether index and log disagree.
func (s *indexedStore) compare(t *testing.T, index *keyindex.Index) (differs bool) {
	t.Helper()
	c, err := index.NewChecker(func(d *message.CorruptionError) {
		if !isCorruption(d) {
			t.Fatalf("reported: %v", d)
		}
		differs = true
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i := range s.log.records {
		v, err := message.Decode(s.log.records[i].raw)
		if err != nil {
			t.Fatal(err)
		}
		c.Record(&v)
	}
	c.Finish(false)
	return differs
}

// having returns the offsets of all records with a key in ascending order.
func (s *indexedStore) having(q *warmlog.KeyQuery) (all []int64) {
	for i := range s.log.records {
		m := &s.log.records[i]
		if m.topic == q.Topic && slices.Contains(m.keys, q.Key) && m.store >= q.From && (m.store <= q.To || q.To == 0) {
			all = append(all, m.pos)
		}
	}
	return all
}

func (s *indexedStore) ask(t *testing.T, store *warmlog.Store, index *keyindex.Index, q warmlog.KeyQuery, differs bool) {
	t.Helper()
	ctx := context.Background()
	all := s.having(&q)
	limit := q.Max
	if limit == 0 {
		limit = 64
	}
	direct, err := index.Find(ctx, keyindex.Query{Topic: q.Topic, Key: q.Key, From: q.From, To: q.To, Max: q.Max, LogMin: s.log.base, LogEnd: s.log.end}, s)
	if q.Max < 0 {
		if _, err2 := store.FindByKey(ctx, q); err == nil || err2 == nil {
			t.Fatalf("limit %d: %v, %v", q.Max, err, err2)
		}
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	sound(t, &q, direct.Offsets, all, limit)
	s.checkCover(t, &q, &direct, all, differs)

	found, err := store.FindByKey(ctx, q)
	if err != nil {
		t.Fatal(err)
	}
	sound(t, &q, found.Offsets, all, limit)
	if want := all[max(0, len(all)-limit):]; !differs && (!slices.Equal(found.Offsets, want) || found.More != (len(all) > limit)) {
		t.Fatalf("%+v: %v, more %v; the log has %v", q, found.Offsets, found.More, all)
	}
}

// sound checks that a result contains only matching records.
func sound(t *testing.T, q *warmlog.KeyQuery, got, all []int64, limit int) {
	t.Helper()
	if len(got) > limit {
		t.Fatalf("%+v: %d answers", *q, len(got))
	}
	for i, off := range got {
		if !slices.Contains(all, off) || i > 0 && got[i-1] >= off {
			t.Fatalf("%+v: %v; the log has %v", *q, got, all)
		}
	}
}

// checkCover checks that the range which the index does not cover is within the log, and that results outside of
// it are complete.
func (s *indexedStore) checkCover(t *testing.T, q *warmlog.KeyQuery, r *keyindex.Result, all []int64, differs bool) {
	t.Helper()
	at := s.log.base
	for i, gap := range r.Uncovered {
		if gap.From < at || gap.To <= gap.From || gap.To > s.log.end || i > 0 && gap.From == at {
			t.Fatalf("%+v: not covered are %v of %d to %d", *q, r.Uncovered, s.log.base, s.log.end)
		}
		at = gap.To
	}
	if r.SearchedFrom < s.log.base || len(all) <= len(r.Offsets) && r.SearchedFrom != s.log.base {
		t.Fatalf("%+v: %+v", *q, r)
	}
	for _, off := range all {
		inGap := slices.ContainsFunc(r.Uncovered, func(gap keyindex.Range) bool { return off >= gap.From && off < gap.To })
		if !differs && !inGap && off >= r.SearchedFrom && !slices.Contains(r.Offsets, off) {
			t.Fatalf("%+v: %+v lacks %d; the log has %v", *q, r, off, all)
		}
	}
}

// Record implements keyindex.Records.
func (s *indexedStore) Record(off int64) (message.View, error) {
	if off < s.log.base || off >= s.log.end {
		return message.View{}, keyindex.ErrGone
	}
	i := slices.IndexFunc(s.log.records, func(m made) bool { return m.pos == off })
	if i < 0 {
		return message.View{}, &message.CorruptionError{File: "log", Offset: off, Err: message.ErrMagic}
	}
	return message.Decode(s.log.records[i].raw)
}
