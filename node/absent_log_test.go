package node_test

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/node"
)

// saveOffset replaces the node's file by one in which the group is at offset 3.
func (m *member) saveOffset() {
	storetest.Must(m.t, os.MkdirAll(filepath.Dir(m.offsetsPath()), 0o755))
	text := `{"offsetTable":{"` + topic + "@" + group + `":{0:3}}}`
	storetest.Must(m.t, os.WriteFile(m.offsetsPath(), []byte(text), 0o644))
}

func TestAbsentLogAndQueuesKeepTheProgress(t *testing.T) {
	t.Parallel()
	stores := map[string]func(t *testing.T) string{
		"RocketMQ 4": func(t *testing.T) string { return filepath.Join(fixtures.Unpack(t, "4.9.7-clean"), "store") },
		"RocketMQ 5": func(t *testing.T) string { return filepath.Join(fixtures.Unpack(t, "5.3.3-killed"), "store") },
		"progress":   func(t *testing.T) string { return t.TempDir() },
		"closed": func(t *testing.T) string {
			s := storetest.Create(t, t.TempDir(), warmlog.Options{})
			storetest.Append(t, s, topic, 0, 0, 5)
			storetest.Must(t, s.Close())
			return s.Dir()
		},
		"killed before a checkpoint": func(t *testing.T) string {
			s := storetest.Create(t, t.TempDir(), warmlog.Options{})
			storetest.Must(t, errors.Join(s.Close(), layout.CreateAbort(layout.Store(s.Dir()).Abort())))
			return s.Dir()
		},
	}
	replacements := map[string]func(path string) error{
		"nothing":     func(string) error { return nil },
		"mount point": func(path string) error { return os.Mkdir(path, 0o755) },
		"dead link":   func(path string) error { return os.Symlink(path+".disk", path) },
	}
	storetest.Each(t, stores, func(t *testing.T, create func(*testing.T) string) {
		storetest.Each(t, replacements, func(t *testing.T, replace func(string) error) {
			m := &member{t: t, dir: create(t)}
			m.saveOffset()
			paths := layout.Store(m.dir)
			for _, dir := range []string{paths.CommitLog(), paths.ConsumeQueue()} {
				storetest.Must(t, errors.Join(os.RemoveAll(dir), replace(dir)))
			}
			before := storetest.Tree(t, m.dir)
			if n, err := node.Open(t.Context(), m.dir, node.Options{}); err == nil {
				t.Error("the node has started")
				storetest.Must(t, n.Close())
			} else if !errors.Is(err, warmlog.ErrLogMissing) {
				t.Error(err)
			}
			if after := storetest.Tree(t, m.dir); !maps.Equal(after, before) {
				t.Errorf("before: %v\nafter: %v", before, after)
			}
			for _, dir := range []string{paths.CommitLog(), paths.ConsumeQueue()} { // a new disk
				storetest.Must(t, os.Mkdir(dir+".disk", 0o755))
			}
			for _, m.options.Store.AcceptLoss = range []bool{true, false} { // once is enough
				m.open().close()
			}
			if offset := m.savedOffset(); offset != 0 {
				t.Errorf("the group is at %d in an empty queue", offset)
			}
		})
	})
}

func TestSlaveWithProgressAndWithoutLogStarts(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		master.fill("old", 5)
		slave := master.newSlave("b")
		slave.saveOffset()
		slave.open().follows(master)
	})
}
