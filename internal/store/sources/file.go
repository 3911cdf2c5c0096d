package sources

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// errFile is the corruption of the file.
var errFile = kinds.New("bad-sources", "the list of nodes with older messages cannot be read")

// saved is the value in warmlog/sources: see [layout.Sealed].
type saved struct {
	Self    string      `json:"self"` // the name of this node
	Nodes   []savedNode `json:"nodes"`
	Trimmed Report      `json:"trimmed"`
}

type savedNode struct {
	Node
	Report    Report `json:"report"`
	LacksFrom int64  `json:"lacksFrom,omitempty"`
}

func (t *Table) file() layout.Sealed {
	return layout.Sealed{Path: t.options.Paths.Sources(), Name: "sources", Kind: errFile}
}

// Load reads the file. Without it the node learns the table from the others.
func (t *Table) Load() {
	var s saved
	if err := t.file().Read(&s); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			t.options.Logger.Error("the sources of older messages are unknown until another node names them, "+
				"so readers may skip those messages", "file", t.file().Path, "error", err)
		}
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, n := range s.Nodes {
		if e := t.describeLocked(n.Description); e != nil {
			e.Node, e.firsts, e.lacksFrom = n.Node, firsts(n.Report), n.LacksFrom
		}
	}
	t.self, t.trimmed, t.isDirty = s.Self, firsts(s.Trimmed), false
}

// Save writes the file if it is outdated. A node that has never met another one has none.
func (t *Table) Save() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	s, isDirty := t.takeChanges()
	if !isDirty {
		return nil
	}
	if err := t.options.WhileOpen(func() error { return t.file().Write(s) }); err != nil {
		t.mu.Lock()
		t.isDirty = true
		t.mu.Unlock()
		return fmt.Errorf("save the sources of older messages: %w", err)
	}
	return nil
}

// takeChanges returns a copy of the table if the file is outdated, and counts it as saved.
func (t *Table) takeChanges() (s saved, isDirty bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isDirty {
		return s, false
	}
	clone := func(f firsts) Report { return Report{f.At, maps.Clone(f.Firsts)} }
	for _, n := range t.listLocked() {
		e := t.nodes[n.Name]
		s.Nodes = append(s.Nodes, savedNode{n, clone(e.firsts), e.lacksFrom})
	}
	s.Self, s.Trimmed, t.isDirty = t.self, clone(t.trimmed), false
	return s, true
}
