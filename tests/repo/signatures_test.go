package repo_test

import (
	"fmt"
	"go/ast"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// signature is an exported function, method, variable or field.
type signature struct {
	name string
	doc  *ast.CommentGroup
	typ  ast.Expr // nil for a variable that has the type of its value
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

// signatures returns what a source exports. A type that is declared as an internal one is left out: it gives users a
// name for that.
func (s source) signatures() (all []signature) {
	add := func(doc *ast.CommentGroup, typ ast.Expr, names ...*ast.Ident) {
		for _, name := range names {
			if name.IsExported() {
				all = append(all, signature{name.Name, doc, typ})
			}
		}
	}
	ast.Inspect(s.File, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Recv == nil || receiverName(n.Recv).IsExported() {
				add(n.Doc, n.Type, n.Name)
			}
			return false
		case *ast.ValueSpec:
			add(n.Doc, n.Type, n.Names...)
			return false
		case *ast.TypeSpec:
			if function, ok := n.Type.(*ast.FuncType); ok {
				add(n.Doc, function, n.Name)
				return false
			}
			return n.Name.IsExported()
		case *ast.Field: // of a struct or an interface
			if n.Names == nil {
				all = append(all, signature{"an embedded field", n.Doc, n.Type})
			}
			add(n.Doc, n.Type, n.Names...)
			return false
		}
		return true
	})
	return all
}

func receiverName(receiver *ast.FieldList) *ast.Ident {
	for n := range ast.Preorder(receiver.List[0].Type) {
		if name, ok := n.(*ast.Ident); ok {
			return name
		}
	}
	return nil
}

// internalSignatures returns the exported names of a public package that users cannot use.
func (s source) internalSignatures() (all []string) {
	if own, _ := floorOf(s.path); isInternal(s.path) || s.Name.Name == "main" || own == tests {
		return nil
	}
	internal := map[string]bool{}
	for _, spec := range s.Imports {
		internal[localName(spec)] = isInternal(importPath(spec))
	}
	for _, one := range s.signatures() {
		if one.typ == nil {
			continue
		}
		if strings.Contains(strings.Join(strings.Fields(one.doc.Text()), " "), "of this module") {
			all = append(all, fmt.Sprintf("%s: %s is for this module alone", s.path, one.name))
		}
		for n := range ast.Preorder(one.typ) {
			if selector, ok := n.(*ast.SelectorExpr); ok {
				if from, ok := selector.X.(*ast.Ident); ok && internal[from.Name] {
					all = append(all, fmt.Sprintf("%s: %s has the type %s.%s", s.path, one.name, from, selector.Sel))
				}
			}
		}
	}
	return all
}

func TestExportedSignaturesHaveNoInternalTypes(t *testing.T) {
	for _, s := range readSources(t, os.DirFS(".")) {
		for _, found := range s.internalSignatures() {
			t.Errorf("%s: move it to an internal package, or behind parts.Of", found)
		}
	}
}

func TestInternalTypesInSignaturesAreFound(t *testing.T) {
	const head = "package a; import w \"" + module + "/internal/store/work\"\n"
	for _, c := range []struct{ file, text, want string }{
		{"a.go", "func F(w.Class) {}", "F has the type w.Class"},
		{"group/a.go", "func (*T[E]) M() func([]*w.Class) { return nil }", "M has the type w.Class"},
		{"node/a.go", "type T struct{ A, B map[string]w.Class }", "B has the type w.Class"},
		{"node/a.go", "type T struct{ *w.Ledger }", "an embedded field has the type w.Ledger"},
		{"node/a.go", "type T interface{ M(w.Class) }", "M has the type w.Class"},
		{"node/a.go", "type T func(w.Class)", "T has the type w.Class"},
		{"node/a.go", "var V w.Class", "V has the type w.Class"},
		{"node/a.go", "// F is for the packages of\n// this module.\nfunc F() {}", "F is for this module alone"},
		{"node/a.go", "func F() { var V w.Class }; func f(w.Class) {}; func (t) M(w.Class) {}", ""},
		{"node/a.go", "type T struct{ a w.Class }; type t struct{ A w.Class }; type A = w.Class", ""},
		{"broker/internal/pop/a.go", "func F(w.Class) {}", ""},
	} {
		sources := readSources(t, fstest.MapFS{c.file: {Data: []byte(head + c.text)}})
		got := strings.Join(sources[0].internalSignatures(), "; ")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s with %s: found %q, want %q", c.file, c.text, got, c.want)
		}
	}
}
