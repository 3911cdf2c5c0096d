package repo_test

import (
	"fmt"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// A raw queue knows nothing of trims, so the packages that use a store ask package view.

// pathsToRawQueues returns the ways from a type to a raw queue, by exported fields, results and callbacks.
func pathsToRawQueues(t reflect.Type, way string, seen map[reflect.Type]bool) (all []string) {
	if t == reflect.TypeFor[*consumequeue.Queue]() {
		return []string{way}
	}
	if seen[t] {
		return nil
	}
	seen[t] = true
	follow := func(next reflect.Type, step string) { all = append(all, pathsToRawQueues(next, way+step, seen)...) }
	for m := range t.Methods() {
		if m.IsExported() {
			follow(m.Type, "."+m.Name)
		}
	}
	switch t.Kind() {
	case reflect.Map:
		follow(t.Key(), "")
		follow(t.Elem(), "")
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Chan:
		follow(t.Elem(), "")
	case reflect.Struct:
		for f := range t.Fields() {
			if f.IsExported() || f.Anonymous {
				follow(f.Type, "."+f.Name)
			}
		}
	case reflect.Func:
		for out := range t.Outs() {
			follow(out, "()")
		}
		for in := range t.Ins() {
			if in.Kind() == reflect.Func {
				for argument := range in.Ins() {
					follow(argument, "(callback)")
				}
			}
		}
	}
	return all
}

func TestStoreHandsOutNoRawQueue(t *testing.T) {
	for _, root := range []reflect.Type{reflect.TypeFor[*warmlog.Store](), reflect.TypeFor[*parts.Parts]()} {
		for _, way := range pathsToRawQueues(root, root.String(), map[reflect.Type]bool{}) {
			t.Errorf("%s leads to a raw queue", way)
		}
	}
	backDoor := reflect.TypeFor[struct{ Dispatcher *dispatch.Dispatcher }]()
	if len(pathsToRawQueues(backDoor, "", map[reflect.Type]bool{})) == 0 {
		t.Error("the queues of a dispatcher are not found")
	}
}

// rawQueueUses returns where a source above the store names a raw queue, or imports a package that works with one.
// Package offline is on the floor of the store: its audit opens queues of its own.
func (s source) rawQueueUses() (all []string) {
	if own, _ := floorOf(path.Dir(s.path)); own <= store || own == tests {
		return nil
	}
	if path.Dir(s.path) == "examples/engine" { // it shows how to do without a store
		return nil
	}
	for _, spec := range s.Imports {
		imported := strings.TrimPrefix(importPath(spec), module+"/")
		if slices.Contains([]string{"internal/store/dispatch", "internal/store/record"}, imported) {
			all = append(all, fmt.Sprintf("%s imports %s", s.path, imported))
		}
		for _, name := range []string{"Queue", "NewQueue", "Table"} {
			if path.Base(imported) == "consumequeue" && s.uses(spec, name) {
				all = append(all, fmt.Sprintf("%s uses consumequeue.%s", s.path, name))
			}
		}
	}
	return all
}

func TestPackagesAboveTheStoreNameNoRawQueue(t *testing.T) {
	for _, s := range readSources(t, os.DirFS(".")) {
		for _, use := range s.rawQueueUses() {
			t.Errorf("%s: ask package view", use)
		}
	}
	const text = `package a; import "` + module + `/consumequeue"; var q *consumequeue.Queue`
	for file, want := range map[string]int{"node/a.go": 1, "cmd/warmlog/a.go": 1, "offline/a.go": 0} {
		if got := readSources(t, fstest.MapFS{file: {Data: []byte(text)}})[0].rawQueueUses(); len(got) != want {
			t.Errorf("%s: found %q", file, got)
		}
	}
}
