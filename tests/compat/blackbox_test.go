package compat

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// A test of a release is a black-box test unless it reaches into internals. A declaration does so if it names
//
//   - something in an internal package, other than the test helpers, formatPackages and switches,
//   - something that a test file declares in the tested package itself, as export_test.go does,
//   - runtime.Stack, which shows the names of private functions, or
//   - another declaration that reaches into internals, in the tests or their helpers.
//
// The rule reads only the source of the release, so no change of the working tree can exclude a test. It compares
// names and knows no types. So it may also exclude a test that calls another method with the same name.

const helperPrefix = "internal/testing/"

// formatPackages handle the files of a store, and have no access to a running one. Tests use the release's own version
// of them, like a tool that was written for that release.
var formatPackages = []string{"internal/files/layout", "internal/store/keyindex", "internal/base/fsutil"}

// symbol is a name in the package of a directory. Methods have a leading dot, and exported ones have no directory.
type symbol struct{ dir, name string }

var runtimeStack = symbol{"runtime", "Stack"}

// switches set the surroundings of a node for a test. They show nothing of the node: see writeSwitchModule. A file that
// calls one uses nothing else of its package.
var switches = []symbol{
	{"internal/node/network", "Set"},
	{"internal/store/parts", "SetManualRetention"},
	{"internal/base/fsutil", "SetSteady"},
}

func methodSymbol(dir, name string) symbol {
	if token.IsExported(name) {
		dir = ""
	}
	return symbol{dir, "." + name}
}

// declaration is a function, or one specification of a type, of variables or of constants.
type declaration struct {
	ast.Node
	declares, uses []symbol
	receiver       symbol   // the type of a method
	qualifiers     []string // the names of the imports that it uses
	isExcluded     bool
}

// sourceFile is a file with tests, or of a helper.
type sourceFile struct {
	path         string
	text         []byte
	syntax       *ast.File
	imports      map[string]string // paths by name
	declarations []*declaration
}

func (f *sourceFile) isExternalTest() bool { return strings.HasSuffix(f.syntax.Name.Name, "_test") }

// blackBox selects the black-box tests of a release.
type blackBox struct {
	release  fs.FS
	files    []*sourceFile
	isRead   map[string]bool // by directory
	internal map[symbol]bool
}

// selectBlackBox applies the rule to the tests in some directories.
func selectBlackBox(release fs.FS, dirs ...string) (*blackBox, error) {
	b := &blackBox{release: release, isRead: map[string]bool{}, internal: map[symbol]bool{}}
	for _, dir := range dirs {
		if err := b.read(dir); err != nil {
			return nil, err
		}
	}
	for b.excludeMore() {
	}
	return b, nil
}

// read adds the tests in a directory or the source of a helper, and the helpers that they import.
func (b *blackBox) read(dir string) error {
	if b.isRead[dir] {
		return nil
	}
	b.isRead[dir] = true
	paths, err := fs.Glob(b.release, dir+"/*.go")
	if err != nil {
		return err
	}
	isHelper := strings.HasPrefix(dir, helperPrefix)
	for _, name := range paths {
		if strings.HasSuffix(name, "_test.go") == isHelper {
			continue
		}
		f, err := parseSource(b.release, name)
		if err != nil {
			return err
		}
		if !isHelper && !f.isExternalTest() {
			for _, d := range f.declarations {
				b.exclude(d)
			}
			continue
		}
		b.files = append(b.files, f)
		for _, imported := range f.imports {
			if helper := dirOf(imported); strings.HasPrefix(helper, helperPrefix) {
				if err := b.read(helper); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// excludeMore excludes the declarations that use what is known to be internal. It reports whether there were any.
func (b *blackBox) excludeMore() (found bool) {
	for _, f := range b.files {
		for _, d := range f.declarations {
			if !d.isExcluded && slices.ContainsFunc(d.uses, b.isInternal) {
				b.exclude(d)
				found = true
			}
		}
	}
	return found
}

func (b *blackBox) exclude(d *declaration) {
	d.isExcluded = true
	if b.internal[d.receiver] {
		return // its callers are excluded for the type, so its name stays free for other types
	}
	for _, s := range d.declares {
		b.internal[s] = true
	}
}

func (b *blackBox) isInternal(s symbol) bool {
	isAllowed := slices.Contains(formatPackages, s.dir) || slices.Contains(switches, s)
	if isAllowed || strings.HasPrefix(s.dir, helperPrefix) {
		return b.internal[s]
	}
	return b.internal[s] || s == runtimeStack || strings.Contains("/"+s.dir, "/internal/")
}

// dirOf returns the directory of a package below the module's root, and the path of any other.
func dirOf(importPath string) string { return strings.TrimPrefix(importPath, modulePath+"/") }

var (
	majorVersion = regexp.MustCompile(`/v\d+$`)
	testName     = regexp.MustCompile(`\bTest\w+`)
)

func importName(spec *ast.ImportSpec) string {
	if spec.Name != nil {
		return spec.Name.Name
	}
	return path.Base(majorVersion.ReplaceAllString(strings.Trim(spec.Path.Value, `"`), ""))
}

func parseSource(release fs.FS, name string) (f *sourceFile, err error) {
	f = &sourceFile{path: name, imports: map[string]string{}}
	if f.text, err = fs.ReadFile(release, name); err != nil {
		return nil, err
	}
	if f.syntax, err = parser.ParseFile(token.NewFileSet(), name, f.text, 0); err != nil {
		return nil, err
	}
	for _, spec := range f.syntax.Imports {
		f.imports[importName(spec)] = strings.Trim(spec.Path.Value, `"`)
	}
	for _, decl := range f.syntax.Decls {
		switch group, isGroup := decl.(*ast.GenDecl); {
		case !isGroup:
			f.declare(decl, decl)
		case group.Tok == token.IMPORT:
		case !group.Lparen.IsValid():
			f.declare(decl, group.Specs[0])
		default:
			for _, spec := range group.Specs {
				f.declare(spec, spec)
			}
		}
	}
	return f, nil
}

// declare adds a declaration. Its extent includes the keyword of a specification that stands alone.
func (f *sourceFile) declare(extent, node ast.Node) {
	d, dir := &declaration{Node: extent}, path.Dir(f.path)
	f.addUses(d, node)
	switch node := node.(type) {
	case *ast.TypeSpec:
		d.declares = []symbol{{dir, node.Name.Name}}
	case *ast.ValueSpec:
		for _, name := range node.Names {
			if name.Name != "_" {
				d.declares = append(d.declares, symbol{dir, name.Name})
			}
		}
	case *ast.FuncDecl:
		d.declares = []symbol{{dir, node.Name.Name}}
		if node.Recv != nil {
			var receiver declaration
			f.addUses(&receiver, node.Recv.List[0].Type)
			d.declares, d.receiver = []symbol{methodSymbol(dir, node.Name.Name)}, receiver.uses[0]
			// Such a method implements an interface, so its type cannot do without it. Its name is often a common one.
			if node.Name.IsExported() && f.isExternalTest() {
				d.declares = []symbol{d.receiver}
			}
		}
	}
	f.declarations = append(f.declarations, d)
}

// addUses adds the names in a node to a declaration.
func (f *sourceFile) addUses(d *declaration, node ast.Node) {
	ast.Inspect(node, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			d.uses = append(d.uses, symbol{path.Dir(f.path), n.Name})
		case *ast.BasicLit: // may name a test that runs in a child process
			for _, name := range testName.FindAllString(n.Value, -1) {
				d.uses = append(d.uses, symbol{path.Dir(f.path), name})
			}
		case *ast.SelectorExpr:
			// The parser resolves a variable that hides an import.
			if x, ok := n.X.(*ast.Ident); ok && x.Obj == nil && f.imports[x.Name] != "" {
				d.qualifiers = append(d.qualifiers, x.Name)
				d.uses = append(d.uses, symbol{dirOf(f.imports[x.Name]), n.Sel.Name})
			} else {
				d.uses = append(d.uses, methodSymbol(path.Dir(f.path), n.Sel.Name))
				f.addUses(d, n.X)
			}
			return false
		}
		return true
	})
}

// remainder returns the text without the excluded declarations and their imports. All lines keep their numbers.
func (f *sourceFile) remainder() []byte {
	text := bytes.Clone(f.text)
	erase := func(n ast.Node) {
		for i := n.Pos() - f.syntax.FileStart; i < n.End()-f.syntax.FileStart; i++ {
			if text[i] != '\n' {
				text[i] = ' '
			}
		}
	}
	used := []string{"_"}
	for _, d := range f.declarations {
		if d.isExcluded {
			erase(d)
		} else {
			used = append(used, d.qualifiers...)
		}
	}
	for _, decl := range f.syntax.Decls {
		if group, ok := decl.(*ast.GenDecl); ok && group.Tok == token.IMPORT {
			for _, spec := range group.Specs {
				switch {
				case slices.Contains(used, importName(spec.(*ast.ImportSpec))):
				case group.Lparen.IsValid():
					erase(spec)
				default:
					erase(group)
				}
			}
		}
	}
	return text
}

// tests returns the names of the black-box tests in a file, and those of its other tests.
func (f *sourceFile) tests() (selected, excluded []string) {
	for _, d := range f.declarations {
		switch test, ok := d.Node.(*ast.FuncDecl); {
		case !ok || test.Recv != nil || !strings.HasPrefix(test.Name.Name, "Test") || test.Name.Name == "TestMain":
		case d.isExcluded:
			excluded = append(excluded, test.Name.Name)
		default:
			selected = append(selected, test.Name.Name)
		}
	}
	return selected, excluded
}

func TestOnlyTestsThatReachIntoInternalsAreExcluded(t *testing.T) {
	release := fstest.MapFS{}
	for name, text := range map[string]string{
		"log/log.go":         `package log; import "warmlog/internal/store/parts"; func Open() { parts.Of() }`,
		"log/export_test.go": `package log; func Waiting() {}`,
		"internal/testing/help/help.go": `package help; import "warmlog/internal/store/parts"
			func Plain() {}
			func Peek() { parts.Of() }`,
		"log/log_test.go": `package log_test
			import (
				"math/rand/v2"
				"os"
				"runtime"
				"warmlog/internal/files/layout"
				"warmlog/internal/store/parts"
				"warmlog/internal/testing/help"
				"warmlog/log"
			)
			type harness struct{}
			func (harness) Close() {}
			func (harness) peek() { help.Peek() }
			type spy struct{ parts.Groups }
			func (*spy) stop() {}
			func (harness) stop() {}
			type holder struct{}
			func (holder) Close(parts.Class) {}
			var (
				plain = rand.Int()
				_ = spy{}
			)
			func TestPublic() { log.Open(); harness{}.Close(); harness{}.stop(); _ = plain }
			func TestFiles() { help.Plain(); layout.FileName() }
			func TestHiddenImport(parts harness) { parts.Close() }
			func TestDirect() { parts.Of(); os.Exit(0) }
			func TestStack() { runtime.Stack() }
			func TestExport() { log.Waiting() }
			func TestMethod() { harness{}.peek() }
			func TestType() { new(spy).stop() }
			func TestInterface() { log.Open(holder{}) }
			func TestParent() { log.Open("-test.run=^TestDirect$") }`,
	} {
		release[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(text, "warmlog/", modulePath+"/"))}
	}
	b, err := selectBlackBox(release, "log")
	storetest.Must(t, err)
	f := b.files[0]
	want := []string{"TestPublic", "TestFiles", "TestHiddenImport"}
	if selected, excluded := f.tests(); !slices.Equal(selected, want) || len(excluded) != 7 {
		t.Errorf("selected %v, excluded %v", selected, excluded)
	}

	rest, err := parseSource(fstest.MapFS{f.path: {Data: f.remainder()}}, f.path)
	storetest.Must(t, err)
	tests, _ := rest.tests()
	imports := strings.Join(slices.Sorted(maps.Keys(rest.imports)), " ")
	lines := func(f *sourceFile) int { return bytes.Count(f.text, []byte("\n")) }
	if !slices.Equal(tests, want) || imports != "help layout log rand" || lines(rest) != lines(f) {
		t.Errorf("the remainder is\n%s", rest.text)
	}
}
