package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// event is a line of go test -json.
type event struct {
	Action  action
	Package string
	Test    string // empty in the events of the package itself
	Output  string // may be a part of a line
}

// condense prints the events of go test -json like a run without -v, and returns the results of the tests.
func condense(in io.Reader, out io.Writer) ([]result, error) {
	c := condenser{out: out, packages: map[string]*packageRun{}}
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) == nil {
			c.handle(e)
		} else {
			fmt.Fprintf(out, "%s", line)
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return c.results, err
		}
	}
	// Packages remain if go test was killed.
	for _, name := range slices.Sorted(maps.Keys(c.packages)) {
		fmt.Fprint(out, c.packages[name].failure())
	}
	return c.results, nil
}

// condenser holds the output of each package until its result is known.
type condenser struct {
	out      io.Writer
	packages map[string]*packageRun
	results  []result
}

func (c *condenser) handle(e event) {
	switch e.Action {
	case buildOutput:
		fmt.Fprint(c.out, e.Output)
	case printed:
		c.run(e.Package).write(e.Test, e.Output)
	case passed, failed, skipped:
		if e.Test == "" {
			c.endPackage(e)
		} else {
			c.endTest(e)
		}
	}
}

func (c *condenser) run(pkg string) *packageRun {
	if c.packages[pkg] == nil {
		c.packages[pkg] = &packageRun{running: map[string]*strings.Builder{}}
	}
	return c.packages[pkg]
}

func (c *condenser) endTest(e event) {
	p := c.run(e.Package)
	output := p.take(e.Test)
	r := result{testID: testID{pkg: e.Package, name: e.Test}, outcome: e.Action}
	if e.Action == skipped {
		r.message = output.lastMessage
	}
	c.results = append(c.results, r)
	if e.Action == failed {
		p.report.WriteString(output.verdict + output.all)
	} else {
		p.report.WriteString(output.direct)
	}
}

// endPackage prints nothing for a package without tests, which counts as skipped.
func (c *condenser) endPackage(e event) {
	p := c.run(e.Package)
	delete(c.packages, e.Package)
	switch e.Action {
	case passed:
		fmt.Fprint(c.out, lastLine(p.own.String()))
	case failed:
		fmt.Fprint(c.out, p.failure())
	}
}

func lastLine(text string) string {
	end := strings.LastIndexByte(strings.TrimSuffix(text, "\n"), '\n')
	return text[end+1:]
}

// packageRun is the output of one test program.
type packageRun struct {
	running map[string]*strings.Builder // by test
	report  strings.Builder             // what tests that have ended contribute to a failure
	own     strings.Builder             // outside of tests; ends with the line "ok" or "FAIL"
}

func (p *packageRun) write(test, text string) {
	if test == "" {
		p.own.WriteString(text)
		return
	}
	if p.running[test] == nil {
		p.running[test] = new(strings.Builder)
	}
	p.running[test].WriteString(text)
}

// take removes the output of a test.
func (p *packageRun) take(test string) testOutput {
	text := p.running[test]
	if text == nil {
		return testOutput{}
	}
	delete(p.running, test)
	return parseOutput(text.String())
}

// failure returns the output of a package that has failed. After a timeout or a crash, it includes the messages of the
// tests that were running.
func (p *packageRun) failure() string {
	for _, test := range slices.Sorted(maps.Keys(p.running)) {
		output := p.take(test)
		switch {
		case strings.HasPrefix(test, "Benchmark"): // no event reports that a benchmark has passed
			p.report.WriteString(output.direct)
		case output.all != "":
			fmt.Fprintf(&p.report, "--- UNFINISHED: %s\n%s", test, output.all)
		}
	}
	return p.report.String() + p.own.String()
}

// testOutput is the output that go test attributes to one test.
type testOutput struct {
	verdict     string // the line "--- FAIL: ..."
	all         string // without the lines that frame a test
	lastMessage string // the first line of the last message of t.Log or t.Skip, without file and line
	// direct is what was not logged through testing.T. A report of the race detector, for example, is attributed to the
	// test that printed last, which may pass.
	direct string
}

var (
	framing = regexp.MustCompile(`^=== (RUN|PAUSE|CONT|NAME) `)
	verdict = regexp.MustCompile(`^--- (PASS|FAIL|SKIP): `)
	message = regexp.MustCompile(`^    \S+\.go:\d+: (.*)`)
)

const continuation = "        " // indents the further lines of a message

func parseOutput(text string) testOutput {
	var output testOutput
	var all, direct strings.Builder
	inMessage := false
	for line := range strings.Lines(text) {
		if framing.MatchString(line) {
			continue
		}
		if verdict.MatchString(line) {
			output.verdict = line
			continue
		}
		all.WriteString(line)
		if match := message.FindStringSubmatch(line); match != nil {
			output.lastMessage = match[1]
			inMessage = true
		} else if !inMessage || !strings.HasPrefix(line, continuation) {
			direct.WriteString(line)
			inMessage = false
		}
	}
	output.all = all.String()
	output.direct = direct.String()
	return output
}
