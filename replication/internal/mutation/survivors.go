package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

// result tells what has killed a mutant, or why it may survive.
type result string

const (
	byTest       result = "killed by a test"
	byHistory    result = "killed by a history"
	unclassified result = "unclassified"
)

// classes are the reasons why a mutant may survive. The head of survivors.txt explains them.
var classes = []result{"equivalent", "cautious", "timing", "text"}

//go:embed survivors.txt
var survivorsText string

// survivors has the classes of mutants, by "function: change", or by "function: *" for all others of a function.
type survivors map[string]result

func readSurvivors() (survivors, error) {
	known := survivors{}
	for i, line := range strings.Split(survivorsText, "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		class, key, _ := strings.Cut(line, " ")
		if !slices.Contains(classes, result(class)) {
			return nil, fmt.Errorf("survivors.txt:%d: the class %q is none of %q", i+1, class, classes)
		}
		known[key] = result(class)
	}
	return known, nil
}

func (s survivors) classOf(m *mutant) result {
	return cmp.Or(s[m.function+": "+m.change], s[m.function+": *"], unclassified)
}
