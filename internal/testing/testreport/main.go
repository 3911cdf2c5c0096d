// Command testreport reports on the runs of go test in ./check. Only go test -json and -v name skipped tests, and both
// print too much.
//
//	go test -json ./... | testreport run JOURNAL
//
// prints one line for each package and the output of failed tests. It appends the result of each test to the journal.
//
//	testreport skipped JOURNAL
//
// lists the tests that were skipped and ran in no other run, grouped by need. It omits those that are
// "skipped by design".
//
//	go test -run $(testreport postponed JOURNAL)
//
// runs the tests that -short or the race detector has omitted.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
)

func main() {
	if err := execute(os.Args[1:], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

var errUsage = errors.New("usage: testreport run|skipped|postponed JOURNAL")

func execute(args []string, in io.Reader, out io.Writer) error {
	if len(args) != 2 {
		return errUsage
	}
	command, journal := args[0], args[1]
	switch command {
	case "run":
		results, err := condense(in, out)
		return errors.Join(err, appendJournal(journal, results))
	case "skipped":
		results, err := readJournal(journal)
		if err != nil {
			return err
		}
		listSkipped(out, results)
		return nil
	case "postponed":
		results, err := readJournal(journal)
		if err != nil {
			return err
		}
		listPostponed(out, results)
		return nil
	default:
		return errUsage
	}
}
