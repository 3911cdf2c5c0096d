package repo_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

const module = "github.com/warmlog/warmlog"

// floor is a layer of packages. Programs and tests stand on the five floors.
type floor int

const (
	base floor = iota
	files
	store
	node
	broker
	programs
	tests
)

func (f floor) String() string {
	return [...]string{"base", "files", "store", "node", "broker", "programs", "tests"}[f]
}

// folders has the folders of each floor, as ARCHITECTURE.md draws them. A package belongs to the folder that its path
// begins with.
var folders = map[floor][]string{
	base: {"internal/base"},
	files: {
		"internal/files", "archive", "commitlog", "consumequeue", "getmessage", "message", "pagecache", "progress",
	},
	store:    {"internal/store", ".", "offline"},
	node:     {"internal/node", "node", "replication", "routing", "schedule", "group", "kv", "metrics", "cluster"},
	broker:   {"internal/broker", "broker"},
	programs: {"cmd", "examples", "warmlogtest", "watermill"},
	tests:    {"internal/testing", "tests", "bench", "fuzz"},
}

func isWithin(dir, folder string) bool { return dir == folder || strings.HasPrefix(dir, folder+"/") }

func floorOf(dir string) (f floor, ok bool) {
	for f, list := range folders {
		if slices.ContainsFunc(list, func(folder string) bool { return isWithin(dir, folder) }) {
			return f, true
		}
	}
	return 0, false
}

// source is a Go file that is no test.
type source struct {
	path string
	*ast.File
}

// readSources parses the sources of all platforms and build tags.
func readSources(t *testing.T, tree fs.FS) (all []source) {
	t.Helper()
	must(t, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		last := entry.Name()
		if entry.IsDir() && name != "." && (last[0] == '.' || last == "testdata" || last == "node_modules") {
			return fs.SkipDir
		}
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution|parser.ParseComments)
		all = append(all, source{name, file})
		return err
	}))
	return all
}

func importPath(spec *ast.ImportSpec) string {
	unquoted, _ := strconv.Unquote(spec.Path.Value) // the parser has checked it
	return unquoted
}

// violations returns the rules of ARCHITECTURE.md that a source breaks.
func (s source) violations() (all []string) {
	own, ok := floorOf(path.Dir(s.path))
	if !ok {
		return []string{s.path + " is on no floor"}
	}
	for _, spec := range s.Imports {
		imported := importPath(spec)
		if why := refuseImport(path.Dir(s.path), own, imported); why != "" {
			all = append(all, fmt.Sprintf("%s imports %s: %s", s.path, imported, why))
		}
		if imported == "context" && own < tests && s.uses(spec, "WithValue") {
			all = append(all, s.path+" puts a value into a context: pass an argument")
		}
	}
	return all
}

// refuseImport returns why a package must not have an import, or nothing.
func refuseImport(dir string, own floor, imported string) (why string) {
	// An embedder must not get the dependencies of these packages unless it asks for them.
	const etcd, raft, prometheus, s3 = "replication/etcdlease", "replication/raftlease", "metrics", "archive/s3"
	switch {
	case isOfRaft(imported):
		if !isWithin(dir, raft) && own < tests {
			return "only " + raft + " may"
		}
		return ""
	case strings.HasPrefix(imported, "go.etcd.io/") && dir != etcd && own < tests:
		return "only " + etcd + " may"
	case strings.HasPrefix(imported, "github.com/prometheus/") && dir != prometheus && own < broker:
		return "below the broker only " + prometheus + " may"
	case isOfS3(imported) && dir != s3 && own < tests:
		return "only " + s3 + " may"
	case imported == module+"/"+s3 && !isWithin(dir, "cmd") && own < tests:
		return "only cmd and tests may"
	case !isWithin(imported, module):
		return ""
	}
	target := path.Clean("." + strings.TrimPrefix(imported, module))
	if other, _ := floorOf(target); other > own {
		return fmt.Sprintf("the floor %v is above %v", other, own)
	}
	if (target == etcd || target == prometheus) && own < broker {
		return "the engine needs neither etcd nor Prometheus"
	}
	if (target == etcd || linksRaft(target)) && !linksRaft(dir) && own < programs {
		return "a program chooses its lease"
	}
	return ""
}

// linksRaft reports whether a package is raftlease, or is there to open one.
func linksRaft(dir string) bool {
	return isWithin(dir, "replication/raftlease") || dir == "cluster" || dir == "internal/node/peers"
}

func isOfS3(imported string) bool {
	return isWithin(imported, "github.com/minio") || isWithin(imported, "github.com/aws")
}

// isOfRaft reports whether a package is one of the libraries that package raftlease is built on.
func isOfRaft(imported string) bool {
	return strings.HasPrefix(imported, "github.com/hashicorp/") || isWithin(imported, "go.etcd.io/bbolt") ||
		isWithin(imported, "github.com/boltdb/bolt")
}

// localName returns the name by which a source refers to an imported package.
func localName(spec *ast.ImportSpec) string {
	if spec.Name != nil {
		return spec.Name.Name
	}
	return path.Base(importPath(spec))
}

// uses reports whether a source refers to a name of an imported package.
func (s source) uses(spec *ast.ImportSpec, name string) bool {
	local := localName(spec)
	for n := range ast.Preorder(s.File) {
		if selector, ok := n.(*ast.SelectorExpr); ok && selector.Sel.Name == name {
			if from, ok := selector.X.(*ast.Ident); ok && from.Name == local {
				return true
			}
		}
	}
	return false
}

func TestSourcesKeepToTheirFloors(t *testing.T) {
	sources := readSources(t, os.DirFS("."))
	for _, s := range sources {
		for _, violation := range s.violations() {
			t.Error(violation)
		}
	}
	for _, list := range folders {
		for _, folder := range list {
			if !slices.ContainsFunc(sources, func(s source) bool { return isWithin(path.Dir(s.path), folder) }) {
				t.Errorf("%s has no source", folder)
			}
		}
	}
}

func TestViolationsOfTheFloorsAreFound(t *testing.T) {
	ours := func(dir string) string { return "import " + strconv.Quote(path.Join(module, dir)) }
	const value = `import ctx "context"; var _ = ctx.WithValue`
	for _, c := range []struct{ file, text, want string }{
		{"node/a.go", ours("broker/remoting"), "the floor broker is above node"},
		{"internal/base/wake/a_darwin.go", ours("message"), "the floor files is above base"},
		{"commitlog/a.go", ours("."), "the floor store is above files"},
		{"cmd/warmlog/a.go", ours("internal/testing/waitfor"), "the floor tests is above programs"},
		{"internal/misc/a.go", "", "is on no floor"},
		{"node/a.go", ours("metrics"), "neither etcd nor Prometheus"},
		{"broker/a.go", `import "go.etcd.io/etcd/client/v3"`, "only replication/etcdlease"},
		{"replication/a.go", `import "github.com/hashicorp/raft"`, "only replication/raftlease"},
		{"replication/etcdlease/a.go", `import "go.etcd.io/bbolt"`, "only replication/raftlease"},
		{"replication/raftlease/a.go", `import "go.etcd.io/etcd/client/v3"`, "only replication/etcdlease"},
		{"replication/raftlease/a.go", `import "go.etcd.io/bbolt"`, ""},
		{"node/a.go", ours("replication/raftlease"), "a program chooses its lease"},
		{"broker/a.go", ours("replication/etcdlease"), "a program chooses its lease"},
		{"cmd/warmlog/a.go", ours("replication/raftlease"), ""},
		{"a.go", `import "github.com/prometheus/client_golang/prometheus"`, "only metrics"},
		{"archive/a.go", `import "github.com/minio/minio-go/v7"`, "only archive/s3"},
		{"a.go", `import "github.com/aws/aws-sdk-go-v2/config"`, "only archive/s3"},
		{"broker/a.go", ours("archive/s3"), "only cmd and tests"},
		{"warmlogtest/a.go", ours("archive/s3"), "only cmd and tests"},
		{"cmd/warmlog/a.go", ours("archive/s3"), ""},
		{"group/a.go", value, "a value into a context"},
		{"cmd/warmlog/a.go", value, "a value into a context"},
		{"group/a_test.go", value, ""},
		{"node/a.go", ours("replication"), ""},
		{"broker/internal/pop/a.go", ours("internal/base/wake"), ""},
	} {
		var found []string
		for _, s := range readSources(t, fstest.MapFS{c.file: {Data: []byte("package a; " + c.text)}}) {
			found = append(found, s.violations()...)
		}
		if got := strings.Join(found, "; "); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s with %s: found %q, want %q", c.file, c.text, got, c.want)
		}
	}
}

func TestArchitectureDrawsEachFolderOnItsFloor(t *testing.T) {
	page, err := os.ReadFile("ARCHITECTURE.md")
	must(t, err)
	for f, list := range folders {
		_, rest, _ := strings.Cut(string(page), "│ "+f.String()+" ")
		row, _, _ := strings.Cut(rest, "──")
		for _, folder := range list {
			if !slices.Contains(strings.Fields(row), folder) {
				t.Errorf("the drawing lacks %s on the floor %v", folder, f)
			}
		}
	}
}
