package sample

import (
	"fmt"
	"os"
	"testing"
)

func TestPasses(t *testing.T) {
	t.Log("a message\nof two lines")
}

func TestPrints(t *testing.T) {
	t.Log("a message")
	fmt.Fprintln(os.Stderr, "WARNING: printed directly")
}

func TestFails(t *testing.T) {
	t.Run("inner", func(t *testing.T) { t.Error("wrong\nsecond line") })
}

func TestPanics(t *testing.T) {
	panic("planted")
}

func TestExits(t *testing.T) {
	t.Log("last state")
	os.Exit(3)
}

func TestLongAndPasses(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped by -short")
	}
}

func TestLongAndPrivileged(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped by -short")
	}
	t.Log("an earlier message")
	t.Skip("needs root")
}

func TestNeedsInSubtests(t *testing.T) {
	t.Run("mount", func(t *testing.T) { t.Skip("needs root: mount failed\nwith details") })
	t.Run("chown", func(t *testing.T) { t.Skip("needs root:", os.ErrPermission) })
	t.Run("etcd", func(t *testing.T) { t.Skip("needs etcd in PATH") })
	t.Run("nothing", func(t *testing.T) {})
}

func TestNeedsParent(t *testing.T) {
	t.Skip("skipped by design: runs only as a child process")
}

func TestNeedsUnknown(t *testing.T) {
	t.SkipNow()
}

func BenchmarkPasses(b *testing.B) {}

func BenchmarkNeedsEtcd(b *testing.B) {
	b.Skip("needs etcd in PATH")
}
