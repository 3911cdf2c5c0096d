// Command apidiff prints the incompatible changes between two files of Go declarations, one per line.
//
//	apidiff DIR OLD NEW
//
// The module in DIR provides the packages that the files import.
//
// The command is a module of its own, so that users of warmlog do not inherit its requirements. Unlike
// golang.org/x/exp/cmd/apidiff it reads source, and leaves export data to the standard library. Neither its pinned
// version nor a baseline therefore depends on the version of Go.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/exp/apidiff"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "apidiff:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 3 {
		return errors.New("usage: apidiff DIR OLD NEW")
	}
	positions := token.NewFileSet()
	var files []*ast.File
	for _, name := range args[1:] {
		file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		files = append(files, file)
	}
	lookup, err := exportData(args[0], files)
	if err != nil {
		return err
	}
	config := types.Config{IgnoreFuncBodies: true, Importer: importer.ForCompiler(positions, "gc", lookup)}
	var packages []*types.Package
	for _, file := range files {
		checked, err := config.Check("api", positions, []*ast.File{file}, nil)
		if err != nil {
			return err
		}
		packages = append(packages, checked)
	}
	for _, change := range apidiff.Changes(packages[0], packages[1]).Changes {
		if !change.Compatible {
			fmt.Println(change.Message)
		}
	}
	return nil
}

// exportData compiles the packages that files import, and returns a function that opens their descriptions.
func exportData(dir string, files []*ast.File) (importer.Lookup, error) {
	args := []string{"-C", dir, "list", "-export", "-f", "{{.ImportPath}} {{.Export}}", "unsafe"} // never empty
	for _, file := range files {
		for _, spec := range file.Imports {
			args = append(args, strings.Trim(spec.Path.Value, `"`))
		}
	}
	list := exec.Command("go", args...)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, export, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = export
	}
	return func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }, nil
}
