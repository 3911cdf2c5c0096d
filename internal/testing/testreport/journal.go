package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

// action is the kind of an event of go test -json. See go doc cmd/test2json.
type action string

const (
	passed      action = "pass"
	failed      action = "fail"
	skipped     action = "skip"
	printed     action = "output"
	buildOutput action = "build-output"
)

// testID names a test or a subtest.
type testID struct {
	pkg  string
	name string
}

// result is a line of the journal: outcome, package, test and the message of a skip, separated by tabs. ./check adds
// lines for the steps that it skips.
type result struct {
	testID
	outcome action
	message string
}

func appendJournal(path string, results []result) error {
	var text strings.Builder
	for _, r := range results {
		fmt.Fprintf(&text, "%s\t%s\t%s\t%s\n", r.outcome, r.pkg, r.name, r.message)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text.String())
	return errors.Join(err, f.Close())
}

func readJournal(path string) ([]result, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var results []result
	for line := range strings.Lines(string(text)) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), "\t", 4)
		if len(fields) != 4 {
			return nil, fmt.Errorf("%s:%d: %d fields instead of 4", path, len(results)+1, len(fields))
		}
		id := testID{pkg: fields[1], name: fields[2]}
		results = append(results, result{testID: id, outcome: action(fields[0]), message: fields[3]})
	}
	return results, nil
}
