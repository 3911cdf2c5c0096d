package memgroup

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func TestMain(m *testing.M) {
	if os.Getenv(variable) == "" {
		os.Exit(m.Run())
	}
	if err := Join(); err != nil {
		panic(err)
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		panic(err)
	}
	os.Stdout.Write(own)
}

func TestChildJoinsGroup(t *testing.T) {
	g, err := New(64 << 20)
	if err != nil {
		t.Skip("needs root and cgroups:", err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), g.Env())
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "/"+filepath.Base(g.dir)+"\n") {
		t.Errorf("not in %s: %v\n%s", g.dir, err, out)
	}
	limits, err := filepath.Glob(filepath.Join(g.dir, "memory.*"))
	found := false
	for _, name := range limits {
		text, _ := os.ReadFile(name)
		found = found || strings.TrimSpace(string(text)) == "67108864"
	}
	if err != nil || !found {
		t.Errorf("%s has no such limit: %v", g.dir, err)
	}
	if err := g.Remove(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(g.dir); !os.IsNotExist(err) {
		t.Errorf("%s: %v", g.dir, err)
	}
}

func TestProcessEntersAndLeavesThrottle(t *testing.T) {
	g, err := NewThrottle(t.TempDir(), 3000, 125<<20)
	if err != nil {
		t.Skip("needs root, cgroups and a block device:", err)
	}
	defer func() {
		if err := g.Remove(); err != nil {
			t.Error(err)
		}
	}()
	groups := func() string {
		own, _ := os.ReadFile("/proc/self/cgroup")
		return string(own)
	}
	before := groups()
	leave, err := g.Enter(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(groups(), "/"+filepath.Base(g.dir)+"\n") {
		t.Errorf("not in %s:\n%s", g.dir, groups())
	}
	if err := leave(); err != nil || groups() != before {
		t.Errorf("after leaving: %v\n%swant\n%s", err, groups(), before)
	}
}

func TestParentGroup(t *testing.T) {
	mounts := t.TempDir()
	for _, dir := range []string{"memory/a/b", "x/y/z"} {
		if err := os.MkdirAll(filepath.Join(mounts, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(mounts, "x", "cgroup.subtree_control"), []byte("cpu memory\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for own, want := range map[string]string{
		"4:memory:/a/b\n0::/\n":     "memory/a/b true",
		"4:cpu,memory:/gone\n0::/x": "memory true",
		"0::/x/y/z\n":               "x false",
		"1:cpu:/a\n0::/\n":          " false",
	} {
		dir, v1 := memory.parentGroup(own, mounts)
		if got := strings.TrimPrefix(strings.TrimPrefix(dir, mounts), "/") + " " + strconv.FormatBool(v1); got != want {
			t.Errorf("%q: %s, want %s", own, got, want)
		}
	}
}
