package repo_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// modules is a flag for dependencies, which then returns the module of each package.
const modules = "-f={{with .Module}}{{.Path}}{{end}}"

// dependencies returns the packages that a program links if it imports some others. Flags of go list may come first.
func dependencies(t *testing.T, packages ...string) []string {
	t.Helper()
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs go in PATH")
	}
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-deps"}, packages...)...)
	list.Stderr = t.Output()
	out, err := list.Output()
	must(t, err)
	return strings.Fields(string(out))
}

// The rules of the floors cover only the imports of this module. A library could also bring in that of a lease.
func TestProgramLinksOnlyTheLeaseThatItImports(t *testing.T) {
	isOfEtcd := func(imported string) bool { return strings.HasPrefix(imported, "go.etcd.io/etcd/") }
	for _, c := range []struct {
		imports    string
		etcd, raft bool
	}{
		{imports: ". ./node ./replication ./broker"},
		{imports: "./replication/etcdlease", etcd: true},
		{imports: "./replication/raftlease", raft: true},
	} {
		linked := dependencies(t, strings.Fields(c.imports)...)
		etcd, raft := slices.ContainsFunc(linked, isOfEtcd), slices.ContainsFunc(linked, isOfRaft)
		if etcd != c.etcd || raft != c.raft {
			t.Errorf("%s: links etcd: %v, want %v; links Raft: %v, want %v", c.imports, etcd, c.etcd, raft, c.raft)
		}
	}
}

// A program that opens only a store gets each of these modules, so a new one must be small.
func TestStoreLinksOnlySmallModules(t *testing.T) {
	allowed := []string{
		module, "github.com/cespare/xxhash/v2", "github.com/edsrzf/mmap-go", "github.com/klauspost/compress",
		"github.com/pierrec/lz4/v4", "github.com/tidwall/btree", "golang.org/x/sync", "golang.org/x/sys",
		"golang.org/x/text", "golang.org/x/time",
	}
	linked := dependencies(t, modules, ".")
	added := slices.DeleteFunc(linked, func(m string) bool { return slices.Contains(allowed, m) })
	if slices.Sort(added); len(added) > 0 {
		t.Errorf("a store links %v; go mod why -m finds the import", slices.Compact(added))
	}
}

// "go mod tidy" downloads what the tests of each linked package import, and adds it to the go.sum of the program. So a
// test that needs a large library belongs to the package that owns the library, or to a folder of tests.
func TestTestsAddNoLargeModuleToAProgram(t *testing.T) {
	small := []string{
		"github.com/anishathalye/porcupine", "github.com/spf13/pflag", "go.uber.org/goleak", "pgregory.net/rapid",
	}
	for _, imports := range []string{
		"./node ./group ./schedule ./offline", "./node ./metrics", "./node ./archive/s3",
		"./node ./replication/raftlease", "./node ./replication/etcdlease",
	} {
		ours := slices.DeleteFunc(dependencies(t, strings.Fields(imports)...), func(linked string) bool {
			return !isWithin(linked, module)
		})
		allowed := slices.Concat(small, dependencies(t, append([]string{modules}, ours...)...))
		tested := dependencies(t, append([]string{"-test", modules}, ours...)...)
		added := slices.DeleteFunc(tested, func(m string) bool { return slices.Contains(allowed, m) })
		if slices.Sort(added); len(added) > 0 {
			t.Errorf("tests add %v to a program that imports %s; go mod why -m finds them",
				slices.Compact(added), imports)
		}
	}
}
