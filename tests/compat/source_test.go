package compat

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// module is type-checked source.
type module struct {
	positions *token.FileSet
	external  types.Importer
	packages  map[string]*sourcePackage // by import path
	tool      []string                  // import paths of the tool and its dependencies
}

type sourcePackage struct {
	*types.Package
	info types.Info
}

// listed is a package in the output of go list.
type listed struct {
	ImportPath, Dir, Export string
	GoFiles, Deps           []string
}

var loadSource = sync.OnceValues(func() (*module, error) {
	out, err := goCommand(sourceDir, "list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles,Deps", "./...")
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	m := newModule(func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); { // dependencies come first
		var p listed
		if err := list.Decode(&p); err != nil {
			return nil, err
		}
		exports[p.ImportPath] = p.Export
		if err := m.addListed(p); err != nil {
			return nil, err
		}
	}
	return m, nil
})

// source returns the module under test.
func source(t *testing.T) *module {
	t.Helper()
	m, err := loadSource()
	storetest.Must(t, err)
	return m
}

// sampleModule returns a module with one file in each package. Each text is the directory of a package, a colon, and
// its declarations. Imported packages come first, and "warmlog/" abbreviates the module's path.
func sampleModule(t *testing.T, texts ...string) *module {
	t.Helper()
	m := newModule(nil)
	for _, text := range texts {
		dir, declarations, _ := strings.Cut(strings.ReplaceAll(text, "warmlog/", modulePath+"/"), ":")
		file, err := parser.ParseFile(m.positions, dir, "package "+filepath.Base(dir)+";"+declarations, 0)
		storetest.Must(t, err)
		storetest.Must(t, m.add(modulePath+"/"+dir, file))
	}
	return m
}

func newModule(lookup importer.Lookup) *module {
	positions := token.NewFileSet()
	return &module{
		positions: positions,
		external:  importer.ForCompiler(positions, "gc", lookup),
		packages:  map[string]*sourcePackage{},
	}
}

// addListed adds a package, unless it belongs to another module or has only tests.
func (m *module) addListed(p listed) error {
	if !strings.HasPrefix(p.ImportPath+"/", modulePath+"/") || len(p.GoFiles) == 0 {
		return nil
	}
	if p.ImportPath == modulePath+"/cmd/warmlog" {
		m.tool = append(p.Deps, p.ImportPath)
	}
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(m.positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		files = append(files, file)
	}
	return m.add(p.ImportPath, files...)
}

func (m *module) add(path string, files ...*ast.File) (err error) {
	p := &sourcePackage{info: types.Info{Types: map[ast.Expr]types.TypeAndValue{}}}
	config := types.Config{Importer: m}
	p.Package, err = config.Check(path, m.positions, files, &p.info)
	m.packages[path] = p
	return err
}

// Import implements [types.Importer].
func (m *module) Import(path string) (*types.Package, error) {
	if p := m.packages[path]; p != nil {
		return p.Package, nil
	}
	return m.external.Import(path)
}

// importable reports whether other modules can import a package.
func importable(p *types.Package) bool {
	return p.Name() != "main" && !strings.Contains(p.Path()+"/", "/internal/")
}

// public returns the packages that other modules can import, by path.
func (m *module) public() (all []*types.Package) {
	for _, path := range slices.Sorted(maps.Keys(m.packages)) {
		if p := m.packages[path].Package; importable(p) {
			all = append(all, p)
		}
	}
	return all
}

// toolExpressions returns the expressions in those packages that are part of the tool.
func (m *module) toolExpressions() map[ast.Expr]types.TypeAndValue {
	all := map[ast.Expr]types.TypeAndValue{}
	for _, path := range m.tool {
		if p := m.packages[path]; p != nil {
			maps.Copy(all, p.info.Types)
		}
	}
	return all
}

// exported returns the exported names of a package, sorted.
func exported(p *types.Package) (all []types.Object) {
	for _, name := range p.Scope().Names() {
		if token.IsExported(name) {
			all = append(all, p.Scope().Lookup(name))
		}
	}
	return all
}

// shortPath returns the directory of a package in the module, or "warmlog" for its root.
func shortPath(p *types.Package) string {
	if p.Path() == modulePath {
		return "warmlog"
	}
	return strings.TrimPrefix(p.Path(), modulePath+"/")
}
