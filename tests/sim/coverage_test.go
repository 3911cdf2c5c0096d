//go:build linux

package sim_test

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
)

var coverFile = flag.String("sim.cover", "", "write the coverage profile of all seeds to this file")

// coverFlags returns the flags of the build. They leave out the simulation, whose overlay the cover tool would ignore.
func coverFlags() []string {
	if *coverFile == "" {
		return nil
	}
	return []string{"-coverpkg=.,./internal/node/...,./internal/store/...,./internal/files/...,./commitlog,./group," +
		"./node,./progress,./replication/...,./routing,./schedule/..."}
}

// runWithProfile runs the process of a seed. With -sim.cover it also returns its profile.
func runWithProfile(c *exec.Cmd) (out, profile []byte, err error) {
	if *coverFile == "" {
		out, err = c.CombinedOutput()
		return out, nil, err
	}
	// The process mounts a temporary directory of its own, so it finds the file only by its descriptor.
	file, err := os.CreateTemp("", "profile")
	if err != nil {
		return nil, nil, err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	c.Args, c.ExtraFiles = append(c.Args, "-test.coverprofile=/proc/self/fd/3"), []*os.File{file}
	if out, err = c.CombinedOutput(); err == nil {
		profile, err = io.ReadAll(file)
	}
	return out, profile, err
}

// coverage tells for each block of a profile whether a seed has reached it.
type coverage map[string]bool

// add merges the profile of a seed.
func (c coverage) add(profile []byte) {
	for line := range strings.Lines(string(profile)) {
		if end := strings.LastIndexByte(line, ' '); !strings.HasPrefix(line, "mode:") && end > 0 {
			c[line[:end]] = c[line[:end]] || line[end:] != " 0\n"
		}
	}
}

// profile returns the format that go tool cover reads.
func (c coverage) profile() []byte {
	out := bytes.NewBufferString("mode: set\n")
	for _, block := range sortedKeys(c) {
		reached := 0
		if c[block] {
			reached = 1
		}
		fmt.Fprintln(out, block, reached)
	}
	return out.Bytes()
}

func TestCoverageHasTheBlocksThatAnySeedReaches(t *testing.T) {
	c := coverage{}
	c.add([]byte("mode: set\na.go:1.1,2.2 1 1\na.go:3.1,4.2 2 0\nb.go:1.1,2.2 1 0\n"))
	c.add([]byte("mode: set\na.go:1.1,2.2 1 0\na.go:3.1,4.2 2 1\nb.go:1.1,2.2 1 0\n"))
	const want = "mode: set\na.go:1.1,2.2 1 1\na.go:3.1,4.2 2 1\nb.go:1.1,2.2 1 0\n"
	if got := string(c.profile()); got != want {
		t.Errorf("the profile is %q, want %q", got, want)
	}
}
