//go:build linux

package sim_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// drillCorruptFile flips a bit in a file with state of a stopped node. The rule "reports-file" wants the node to start,
// and to report the file. The log and the other nodes have its content, so the other rules excuse nothing for it.
func drillCorruptFile(r *run, master, slave *machine) {
	r.awaitCopies()
	m := pick(r.plan, master, master, slave)
	paths := layout.Store(m.dir)
	path := pick(r.plan, paths.Topics(), paths.Topics(), paths.Offsets(), paths.Offsets(), paths.Deleted())
	place := r.plan.Int()
	if !m.damage() {
		return
	}
	r.round.hasLostMaster = r.round.hasLostMaster || m == master
	m.stop()
	isCorrupt := flipBit(path, place)
	m.start()
	if !isCorrupt {
		return
	}
	r.note("%s has had a flipped bit in %s", m.name, filepath.Base(path))
	isReport := func(c warmlog.Condition) bool { return c.Name == warmlog.CorruptFiles }
	r.await(r.running, goal{name: "reports-file", check: func(p *process) error {
		if p.machine == m && !slices.ContainsFunc(p.Store().Stats().Conditions, isReport) {
			return errDown
		}
		return nil
	}})
	for _, kept := range layout.FilesAside(paths) { // as an operator does
		check(os.Remove(kept))
	}
}

// flipBit flips the bit that a number selects in a file, and reports whether the file exists. It leaves out the
// beginning, where another digit of the version would make the file that of a later release, and the unused room at
// the end of a long list of tombstones.
func flipBit(path string, place int) bool {
	const kept = len(`{"version":1`)
	text, err := os.ReadFile(path)
	if os.IsNotExist(err) {
		return false
	}
	check(err)
	used, _, _ := bytes.Cut(text, []byte(".."))
	text[kept+place/8%(len(used)-kept)] ^= 1 << (place % 8)
	check(os.WriteFile(path, text, 0o600))
	return true
}
