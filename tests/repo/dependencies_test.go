package repo_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// dependencies returns the packages that a program links if it imports some others.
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
