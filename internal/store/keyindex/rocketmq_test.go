package keyindex_test

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// rocketMQStore is a store that a RocketMQ process wrote.
type rocketMQStore struct {
	name, dir string
	index     *keyindex.Index
	log       *log
}

// eachRocketMQStore runs a test for each store in the test data. In 4.9.7-repeats, a broker was restarted twice, and
// repeated the keys of the last record each time.
func eachRocketMQStore(t *testing.T, f func(t *testing.T, s *rocketMQStore)) {
	for _, name := range append(fixtures.Stores, "4.9.7-repeats") {
		t.Run(name, func(t *testing.T) {
			dir := fixtures.Unpack(t, name)
			f(t, &rocketMQStore{name, dir, keyindex.New(filepath.Join(dir, "store", "index"), nil), readLog(t, filepath.Join(dir, "store", "commitlog"))})
		})
	}
}

// readLog reads the segments in a directory up to the first invalid record.
func readLog(t *testing.T, dir string) *log {
	l := newLog()
	names, _ := filepath.Glob(filepath.Join(dir, "*"))
	for i, path := range names {
		base, _ := layout.ParseFileName(filepath.Base(path))
		b, err := os.ReadFile(path)
		must(t, err)
		if i == 0 {
			l.min, l.end = base, base
		}
		for at := int64(0); at+framing.BlankSize <= int64(len(b)); {
			if _, magic := framing.Size(b[at:]); magic == framing.MagicBlank {
				l.end = base + int64(len(b))
				break
			}
			v, err := message.Decode(b[at:])
			if err != nil {
				return l
			}
			l.add(base+at, v, int64(v.Size()))
			at += int64(v.Size())
		}
	}
	return l
}

// The reference writes the same index files from the log, byte for byte.
func TestReferenceEqualsRocketMQ(t *testing.T) {
	eachRocketMQStore(t, func(t *testing.T, s *rocketMQStore) {
		files, _, err := s.index.Files()
		must(t, err)
		x := &indexer{layout: files[0].Layout, tag: s.name == "5.5.0-clean"}
		for _, f := range files {
			x.left += int(f.Header.Keys()) // the index of a killed store can be behind
		}
		x.addAll(s.log)
		if s.name == "4.9.7-repeats" {
			last := s.log.views[s.log.offsets[len(s.log.offsets)-1]]
			x.add(&last)
			x.add(&last)
		}
		if s.log.min > 0 {
			t.Skip("skipped by design: the log lacks records of the index")
		}
		for i, f := range files {
			theirs, err := os.ReadFile(f.Path)
			must(t, err)
			var prev *keyindex.Header
			if i > 0 {
				prev = &x.files[i-1].Header
			}
			ours := storetest.NewIndexFile(f.Layout, prev).Image
			if i < len(x.files) {
				ours = x.files[i].Image
			}
			if f.Header.Keys() == 0 {
				copy(theirs[36:40], ours[36:]) // a clean stop writes count 1
			}
			if !bytes.Equal(ours, theirs) {
				t.Errorf("%s: header %+v, ours %+v", f.Path, f.Header, keyindex.ParseHeader(ours))
			}
		}
	})
}

var uniqueKey = regexp.MustCompile(`UNIQ_KEY=([^,}]*)`)

// A search for each key of each message returns the messages that RocketMQ decoded, for three ranges of time. Prepared
// messages are in no queue, and thus only in the log.
func TestFindEqualsMessagesOfRocketMQ(t *testing.T) {
	long.WithoutRace(t)
	long.Slow(t)
	eachRocketMQStore(t, func(t *testing.T, s *rocketMQStore) {
		byKey, queued := map[[2]string][]fixtures.Message{}, map[int64]bool{}
		from, to := int64(math.MaxInt64), int64(0)
		for _, m := range fixtures.Lines[fixtures.Message](t, filepath.Join(s.dir, "messages.jsonl")) {
			if m.Status != "" || m.PhysicalOffset < s.log.min || m.PhysicalOffset >= s.log.end {
				continue
			}
			queued[m.PhysicalOffset] = true
			from, to = min(from, m.StoreTimestamp), max(to, m.StoreTimestamp)
			var keys []string
			if m.Keys != nil {
				keys = strings.Fields(*m.Keys)
			}
			if u := uniqueKey.FindStringSubmatch(m.Properties); u != nil {
				keys = append(keys, u[1])
			}
			for _, k := range keys {
				byKey[[2]string{m.Topic, k}] = append(byKey[[2]string{m.Topic, k}], m)
			}
		}
		for name, messages := range byKey {
			for _, w := range [][2]int64{{0, 0}, {from, (from + to) / 2}, {(from + to) / 2, to}} {
				q := keyindex.Query{Topic: name[0], Key: name[1], From: w[0], To: w[1], Max: 1000}
				var want []int64
				for _, m := range messages {
					if m.StoreTimestamp >= w[0] && (w[1] == 0 || m.StoreTimestamp <= w[1]) {
						want = append(want, m.PhysicalOffset)
					}
				}
				slices.Sort(want)
				want = slices.Compact(want)
				got, r := whole(t, s.index, s.log, q)
				if r.Corrupt != nil || r.SearchedFrom > s.log.min {
					t.Fatalf("%+v: %+v", q, r)
				}
				if scan := s.log.scan(q); !slices.Equal(got, scan) {
					t.Fatalf("%+v: got %v, the log has %v", q, got, scan)
				}
				if got = slices.DeleteFunc(got, func(at int64) bool { return !queued[at] }); !slices.Equal(got, want) {
					t.Fatalf("%+v: got %v, want %v", q, got, want)
				}
			}
		}
		t.Logf("%d keys", len(byKey))
	})
}

// RocketMQ's own results are the same, except for other keys with the same hash, for repeats, and for a second at both
// ends of the time.
func TestFindEqualsAnswersOfRocketMQ(t *testing.T) {
	eachRocketMQStore(t, func(t *testing.T, s *rocketMQStore) {
		path := filepath.Join(s.dir, "answers.jsonl")
		if _, err := os.Stat(path); err != nil {
			t.Skip("skipped by design: this store has no manifest of answers")
		}
		for _, a := range fixtures.Lines[fixtures.Answer](t, path) {
			if a.Ask != "key" || len(a.PhysicalOffsets) >= 64 { // its limit counts other keys, too
				continue
			}
			got, _ := whole(t, s.index, s.log, keyindex.Query{Topic: a.Topic, Key: a.Key, From: a.From, To: a.To, Max: 1000})
			all := s.log.scan(keyindex.Query{Topic: a.Topic, Key: a.Key})
			for _, at := range all {
				v := s.log.views[at]
				store := v.StoreTimestamp()
				edge := a.From > 0 && max(store-a.From, a.From-store) < 1000 || a.To < math.MaxInt64 && max(store-a.To, a.To-store) < 1000
				if ours, theirs := slices.Contains(got, at), slices.Contains(a.PhysicalOffsets, at); ours != theirs && !edge {
					t.Errorf("%s %s from %d to %d: record at %d, %d ms: ours %v, RocketMQ %v", a.Topic, a.Key, a.From, a.To, at, store, ours, theirs)
				}
			}
		}
	})
}

func TestCheckerAcceptsRocketMQ(t *testing.T) {
	eachRocketMQStore(t, func(t *testing.T, s *rocketMQStore) {
		if sum, bad := check(t, s.index, s.log); bad != nil || sum.Entries == 0 {
			t.Errorf("%+v, %v", sum, bad)
		}
	})
}

// A writer continues the files of RocketMQ.
func TestWriterContinuesRocketMQ(t *testing.T) {
	eachRocketMQStore(t, func(t *testing.T, s *rocketMQStore) {
		before, _ := check(t, s.index, s.log)
		w, err := keyindex.OpenWriter(filepath.Join(s.dir, "store", "index"), afterStop, keyindex.WriterOptions{})
		must(t, err)
		addTo(t, w, s.log, 0, len(s.log.offsets))
		must(t, w.Close())
		after, bad := check(t, s.index, s.log)
		if bad != nil || after.Entries != before.Entries+before.Behind || after.Behind != 0 {
			t.Errorf("%+v, then %+v, %v", before, after, bad)
		}
	})
}
