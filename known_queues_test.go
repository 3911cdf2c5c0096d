package warmlog_test

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/offline"
)

const knownSegment = 16 << 10

// openEnd opens a store that reads only its last segment if it has no checkpoint, as one of many GiB does.
func openEnd(t *testing.T, paths layout.Store, role getmessage.Role) *warmlog.Store {
	return storetest.Create(t, string(paths), warmlog.Options{
		SegmentSize: knownSegment, CheckBytes: 1, Role: role, LockWait: time.Minute,
		Retention: warmlog.Retention{Interval: time.Hour},
	})
}

// withOldQueue returns an open store whose queue "audit" has records in the first segment only.
func withOldQueue(t *testing.T) (*warmlog.Store, layout.Store) {
	paths := layout.Store(t.TempDir())
	s := openEnd(t, paths, getmessage.Master)
	storetest.Append(t, s, "audit", 0, 0, 10)
	storetest.Append(t, s, "jobs", 0, 0, 300)
	return s, paths
}

func removeAll(t *testing.T, paths ...string) {
	for _, path := range paths {
		storetest.Must(t, os.RemoveAll(path))
	}
}

// staysKnown checks the answer of a store now, after a checkpoint and a kill, and after Close. It closes the store.
func staysKnown(t *testing.T, s *warmlog.Store, want bool) {
	t.Helper()
	check := func(when string, s *warmlog.Store) {
		t.Helper()
		if got := warmlog.AllQueuesKnown(s); got != want {
			t.Errorf("%s: all queues known: %v, want %v", when, got, want)
		}
	}
	check("at first", s)
	storetest.Must(t, s.Checkpoint(t.Context()))
	check("after a kill", openEnd(t, layout.Store(storetest.CopyRunning(t, s.Dir())), s.Role()))
	for range 2 {
		storetest.Must(t, s.Close())
		s = openEnd(t, layout.Store(s.Dir()), s.Role())
		check("after Close", s)
	}
	storetest.Must(t, s.Close())
}

func TestOrdinaryStoresKnowAllQueues(t *testing.T) {
	// killedBefore returns a store that was killed when its checkpoint had written all but some files.
	killedBefore := func(unwritten ...func(layout.Store) string) func(*testing.T) *warmlog.Store {
		return func(t *testing.T) *warmlog.Store {
			s, paths := withOldQueue(t)
			storetest.Must(t, s.Checkpoint(t.Context()))
			before := layout.Store(storetest.CopyRunning(t, string(paths)))
			storetest.Append(t, s, "new", 0, 0, 100)
			storetest.Must(t, s.Checkpoint(t.Context()))
			killed := layout.Store(storetest.CopyRunning(t, string(paths)))
			for _, path := range unwritten {
				storetest.Must(t, os.Rename(path(before), path(killed)))
			}
			return openEnd(t, killed, getmessage.Master)
		}
	}
	storetest.Each(t, map[string]func(*testing.T) *warmlog.Store{
		"new":                      func(t *testing.T) *warmlog.Store { s, _ := withOldQueue(t); return s },
		"killed":                   killedBefore(),
		"killed before the state":  killedBefore(layout.Store.State),
		"killed before checkpoint": killedBefore(layout.Store.State, layout.Store.Checkpoint),
		"killed in a truncation": func(t *testing.T) *warmlog.Store {
			s, paths := withOldQueue(t)
			last, _, err := s.Locate(t.Context(), "jobs", 0, 299)
			storetest.Must(t, err)
			storetest.Must(t, s.Close())
			state, _, err := layout.OpenState(paths.State())
			storetest.Must(t, err)
			storetest.Must(t, state.Update(func(st *layout.State) { st.Truncating, st.TruncateTo = true, last }))
			storetest.Must(t, state.Close())
			return openEnd(t, paths, getmessage.Slave)
		},
		"backup": func(t *testing.T) *warmlog.Store {
			s, _ := withOldQueue(t)
			to := layout.Store(t.TempDir())
			storetest.Must(t, s.Checkpoint(t.Context()))
			storetest.Must(t, s.Snapshot(t.Context(), string(to)))
			return openEnd(t, to, getmessage.Master)
		},
		"slave that began late": func(t *testing.T) *warmlog.Store {
			master, _ := withOldQueue(t)
			slave := openEnd(t, layout.Store(t.TempDir()), getmessage.Slave)
			list, err := parts.Of(master).Numbering(t.Context(), knownSegment)
			storetest.Must(t, err)
			storetest.Must(t, parts.Of(slave).AdoptNumbering(t.Context(), knownSegment, list))
			segment := make([]byte, knownSegment)
			for off := int64(knownSegment); off < 4*knownSegment; off += knownSegment {
				n, err := parts.Of(master).ReadRaw(off, segment)
				storetest.Must(t, err)
				storetest.Must(t, parts.Of(slave).AppendRaw(t.Context(), off, segment[:n]))
			}
			return slave
		},
		"imported, with an expired queue": func(t *testing.T) *warmlog.Store {
			old := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: knownSegment, QueueFileSize: 2000})
			old.Add("expired", 0, 100)
			old.Fill("jobs", 2, 5*knownSegment)
			old.Close()
			first, _ := old.Segment(0)
			removeAll(t, first)
			return storetest.Create(t, old.Dir(), warmlog.Options{SegmentSize: knownSegment})
		},
	}, func(t *testing.T, open func(*testing.T) *warmlog.Store) { staysKnown(t, open(t), true) })
}

// The queue table names a queue that has lost its directory, also if the state is lost.
func TestQueueTableRestoresALostQueue(t *testing.T) {
	s, paths := withOldQueue(t)
	storetest.Must(t, s.Close())
	removeAll(t, filepath.Join(paths.ConsumeQueue(), "audit"), paths.State())
	s = openEnd(t, paths, getmessage.Master)
	storetest.Whole(t, s, "audit", 0, 10)
	staysKnown(t, s, true)
}

// A store that may have lost a queue remembers that, until it has read the whole log or no longer has the unread part.
func TestLostQueueStaysUnknownUntilTheLogIsRead(t *testing.T) {
	storetest.Each(t, map[string]func(*testing.T, layout.Store) *warmlog.Store{
		"repair": func(t *testing.T, paths layout.Store) *warmlog.Store {
			_, err := offline.Repair(t.Context(), string(paths), warmlog.Options{}, false)
			storetest.Must(t, err)
			s := openEnd(t, paths, getmessage.Master)
			storetest.Whole(t, s, "audit", 0, 10)
			return s
		},
		"negative CheckBytes": func(t *testing.T, paths layout.Store) *warmlog.Store {
			s := storetest.Create(t, string(paths), warmlog.Options{SegmentSize: knownSegment, CheckBytes: -1})
			storetest.Whole(t, s, "audit", 0, 10)
			return s
		},
		"start over": func(t *testing.T, paths layout.Store) *warmlog.Store {
			s := openEnd(t, paths, getmessage.Slave)
			var readers sync.WaitGroup
			for range 64 {
				readers.Go(func() { warmlog.AllQueuesKnown(s) }) // for the race detector
			}
			storetest.Must(t, parts.Of(s).StartOver(t.Context()))
			readers.Wait()
			return s
		},
		"retention": func(t *testing.T, paths layout.Store) *warmlog.Store {
			s := openEnd(t, paths, getmessage.Master)
			storetest.Append(t, s, "jobs", 0, 300, 300)
			storetest.Must(t, s.SetRetention(warmlog.Retention{MaxBytes: 3 * knownSegment}))
			_, err := s.Retain(t.Context())
			storetest.Must(t, err)
			return s
		},
	}, func(t *testing.T, resolve func(*testing.T, layout.Store) *warmlog.Store) {
		s, paths := withOldQueue(t)
		storetest.Must(t, s.Close())
		removeAll(t, filepath.Join(paths.ConsumeQueue(), "audit"), paths.State())
		removeAll(t, paths.QueueTable(0), paths.QueueTable(1))
		staysKnown(t, openEnd(t, paths, getmessage.Master), false)
		removeAll(t, paths.State()) // the table that is left admits that it is incomplete
		staysKnown(t, openEnd(t, paths, getmessage.Master), false)
		staysKnown(t, resolve(t, paths), true)
	})
}
