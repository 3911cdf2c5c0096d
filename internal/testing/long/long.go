// Package long lets a test mark itself as long, so that ./check needs no list of tests.
//
//	mark     go test -short   go test   WARMLOG_TESTS=long   =strict   =full
//	none     runs             runs      runs                 runs      runs
//	Slow     -                runs      runs                 runs      runs
//	Test     -                -         runs                 runs      runs
//	Strict   -                -         -                    runs      runs
//	Full     -                -         -                    -         runs
//
// ./check --all sets the variable to long, and --strict and --full set it to their names. The cache of go test
// knows which variables a test has read, so a result with skipped tests is not reused for a run that asks for them.
// This command runs one test that is marked with Full:
//
//	WARMLOG_TESTS=full go test ./replication -run TestPlantedBugs
//
// ./check groups skipped tests by their message, up to its first colon. So a test that skips itself for another reason
// says what the machine lacks, as in "needs root" or "needs etcd in PATH: details". A test that no machine runs, such
// as the body of a child process, says "skipped by design: reason", and is not listed.
package long

import (
	"os"
	"runtime/debug"
	"slices"
	"testing"
)

const variable = "WARMLOG_TESTS"

// level is a value of the variable.
type level string

const (
	levelLong   level = "long"
	levelStrict level = "strict"
	levelFull   level = "full"
)

// Test skips a test that takes many seconds, unless long tests are asked for.
func Test(t testing.TB) {
	t.Helper()
	Slow(t)
	if asked(t) == "" {
		t.Skipf("needs %s=%s in the environment", variable, levelLong)
	}
}

// Strict skips a slow variant of a test that ./check --all runs: a further file system, fault, size or seed.
func Strict(t testing.TB) {
	t.Helper()
	if l := asked(t); l != levelStrict && l != levelFull {
		t.Skipf("needs %s=%s, which ./check --strict sets", variable, levelStrict)
	}
	Slow(t)
}

// Full skips a test that only ./check --full runs: planted bugs, long simulations and measurements of accuracy.
func Full(t testing.TB) {
	t.Helper()
	if asked(t) != levelFull {
		t.Skipf("needs %s=%s, which ./check --full sets", variable, levelFull)
	}
	Slow(t)
}

// IsAsked reports whether long tests are asked for. It is for a TestMain, which has no test to skip.
func IsAsked() bool { return os.Getenv(variable) != "" }

// IsFull reports whether the test runs in ./check --full.
func IsFull(t testing.TB) bool {
	t.Helper()
	return asked(t) == levelFull
}

// Rounds returns the number of rounds of a random test: n, or ten times as many in ./check --full.
func Rounds(t testing.TB, n int) int {
	t.Helper()
	if IsFull(t) {
		return 10 * n
	}
	return n
}

// WithoutRace skips a test that the race detector slows down too much, or whose measurements it changes. ./check
// --strict runs such a test afterwards without the detector.
func WithoutRace(t testing.TB) {
	t.Helper()
	build, ok := debug.ReadBuildInfo()
	if ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("needs a build without the race detector")
	}
}

// Slow skips a test of more than about a second under -short. ./check --strict runs it without the race detector.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped by -short")
	}
}

// asked returns the level of the run, which is empty by default.
func asked(t testing.TB) level {
	t.Helper()
	l := level(os.Getenv(variable))
	if !slices.Contains([]level{"", levelLong, levelStrict, levelFull}, l) {
		t.Fatalf("%s is %q: set it to %s, %s or %s", variable, l, levelLong, levelStrict, levelFull)
	}
	return l
}
