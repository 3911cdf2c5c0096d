package repo_test

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"strings"
	"testing"
)

// Package doc makes a program of an example only if its file declares all that it uses. That program is what readers
// see on pkg.go.dev.
func TestExamplesCanBeCopiedAsTheyAre(t *testing.T) {
	count := 0
	for _, path := range filesWithExtension(t, ".go") {
		if !strings.HasSuffix(path, "_test.go") || strings.Contains(path, "testdata/") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		must(t, err)
		for _, example := range doc.Examples(file) {
			count++
			if example.Play == nil {
				t.Errorf("%s: Example%s needs a name of another file", path, example.Name)
			} else if imported := internalImport(example.Play); imported != "" {
				t.Errorf("%s: Example%s imports %s", path, example.Name, imported)
			}
		}
	}
	if count == 0 {
		t.Error("no example was found")
	}
}

// internalImport returns the first import of a file that only this module may have, or "".
func internalImport(file *ast.File) string {
	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.ImportSpec); ok && strings.Contains(spec.Path.Value, "/internal/") {
			return spec.Path.Value
		}
	}
	return ""
}
