package crash_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// modelCorruption contains the faults of files of a closed store. The number at selects the position.
var modelCorruption = map[string]func(t testing.TB, m *modelStore, at int64){
	"no queue file": func(t testing.TB, m *modelStore, at int64) {
		dir := layout.Store(m.dir).ConsumeQueue()
		remove(t, pick(t, dir, at))
		m.badQueues = true
		m.badTable = m.badTable || pick(t, dir, 0) == "" // the queue table is ignored if there is no queue file
	},
	"no queue files": func(t testing.TB, m *modelStore, _ int64) {
		m.badQueues, m.badTable = true, true // as above
		remove(t, layout.Store(m.dir).ConsumeQueue())
	},
	"bit of a queue file":   corruptQueues(func(t testing.TB, dir string, at int64) { flip(t, pick(t, dir, at), at) }),
	"no state":              corruptTable(func(t testing.TB, p layout.Store, _ int64) { remove(t, p.State()) }),
	"bit of the state":      corruptTable(func(t testing.TB, p layout.Store, at int64) { flip(t, p.State(), at) }),
	"no checkpoint":         corruptTable(func(t testing.TB, p layout.Store, _ int64) { remove(t, p.Checkpoint()) }),
	"bit of the checkpoint": corruptTable(func(t testing.TB, p layout.Store, at int64) { flip(t, p.Checkpoint(), at%(48*8)) }),
	"no queue table":        corruptTable(func(t testing.TB, p layout.Store, at int64) { remove(t, p.QueueTable(int(at%2))) }),
	"bit of a queue table":  corruptTable(func(t testing.TB, p layout.Store, at int64) { flip(t, p.QueueTable(int(at%2)), at/2) }),
	"bit of a record": func(t testing.TB, m *modelStore, at int64) {
		state, err := layout.ReadState(layout.Store(m.dir).State())
		if err != nil || m.badTable {
			return // see corruptTable
		}
		var there []modelRecord
		for _, r := range m.log {
			if r.pos >= m.min && r.end <= min(state.Durable, state.Dispatched) { // else it may be the only proof of its queue offset
				there = append(there, r)
			}
		}
		if len(there) > 0 {
			r := there[at%int64(len(there))]
			segment := filepath.Join(layout.Store(m.dir).CommitLog(), layout.FileName(r.pos-r.pos%modelSegment))
			storetest.Flip(t, segment, r.pos%modelSegment+at%(r.end-r.pos), int(at%8))
			m.bad[r.pos] = true
		}
	},
	"no index": func(t testing.TB, m *modelStore, _ int64) { remove(t, layout.Store(m.dir).Index()) },
	"bit of an index": func(t testing.TB, m *modelStore, at int64) {
		m.badIndex = true
		flip(t, pick(t, layout.Store(m.dir).Index(), at), at)
	},
}

var modelCorruptionNames = slices.Sorted(maps.Keys(modelCorruption))

func corruptQueues(corruption func(t testing.TB, dir string, at int64)) func(testing.TB, *modelStore, int64) {
	return func(t testing.TB, m *modelStore, at int64) {
		m.badQueues = true
		corruption(t, layout.Store(m.dir).ConsumeQueue(), at)
	}
}

// corruptTable corrupts the queue table or the files that validate it.
func corruptTable(corruption func(t testing.TB, p layout.Store, at int64)) func(testing.TB, *modelStore, int64) {
	return func(t testing.TB, m *modelStore, at int64) {
		if len(m.bad) > 0 {
			return // a corrupt record may end the log if nothing proves that it was on disk
		}
		m.badTable = true
		corruption(t, layout.Store(m.dir), at)
	}
}

// pick returns a file below a directory, or "" if there is none.
func pick(t testing.TB, dir string, at int64) string {
	t.Helper()
	var all []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			all = append(all, path)
		}
		return err
	})
	if len(all) == 0 || err != nil {
		return ""
	}
	return all[at%int64(len(all))]
}

func remove(t testing.TB, path string) {
	t.Helper()
	if path != "" {
		must(t, os.RemoveAll(path))
	}
}

// flip flips a bit of a file if the file exists.
func flip(t testing.TB, path string, at int64) {
	t.Helper()
	if st, err := os.Stat(path); err == nil && st.Size() > 0 {
		storetest.Flip(t, path, at/8%st.Size(), int(at%8))
	}
}
