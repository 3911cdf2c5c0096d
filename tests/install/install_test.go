package install

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

const (
	modulePath = "github.com/warmlog/warmlog"
	version    = "v0.0.1-installtest"
	checkout   = "../.."
	// commandTimeout ends a command that hangs. A build with an empty cache takes minutes on a busy machine.
	commandTimeout = 10 * time.Minute
)

// shell runs commands with an environment of its own.
type shell struct {
	t   *testing.T
	env []string // the last value of a variable counts
}

func (s *shell) set(variables ...string) { s.env = append(s.env, variables...) }

// run runs a program that must succeed, and returns its standard output.
func (s *shell) run(dir, program string, args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), commandTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	cmd.Env = s.env
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func fileURL(dir string) string { return (&url.URL{Scheme: "file", Path: dir}).String() }

// dependencyProxy completes the user's module cache with the dependencies of the checkout, and returns it as a proxy.
// The configured proxy is thus never asked for the version of the test, which it would look for at its origin.
func dependencyProxy(user *shell) string {
	proxies := strings.FieldsFunc(user.run(checkout, "go", "env", "GOPROXY"), func(r rune) bool {
		return r == ',' || r == '|'
	})
	proxies = slices.DeleteFunc(proxies, func(proxy string) bool { return proxy == "direct" })
	user.set("GOPROXY="+strings.Join(append(proxies, "off"), ","), "GOWORK=off")
	user.run(checkout, "go", "mod", "download")
	user.run(checkout, "go", "mod", "graph") // also needs the go.mod files of modules that provide no package
	return fileURL(filepath.Join(user.run(checkout, "go", "env", "GOMODCACHE"), "cache", "download"))
}

// newUser returns a shell that shares only the build cache with the user of the test, and reaches only local files.
// Its GOPATH may have the dependencies already, which take long to unpack, but does not have the module itself.
func newUser(t *testing.T, goPath, buildCache, proxy string) *shell {
	modules := filepath.Join(goPath, "pkg", "mod")
	storetest.Must(t, os.RemoveAll(filepath.Join(modules, modulePath+"@"+version)))
	storetest.Must(t, os.RemoveAll(filepath.Join(modules, "cache", "download", modulePath)))
	storetest.Must(t, os.RemoveAll(filepath.Join(modules, "cache", "vcs")))
	isSetting := func(variable string) bool {
		return strings.HasPrefix(variable, "GO") || strings.HasPrefix(variable, "GIT_")
	}
	s := &shell{t: t, env: slices.DeleteFunc(os.Environ(), isSetting)}
	s.set(
		"GOENV=off", "GOWORK=off", "GOTOOLCHAIN=local", "GOSUMDB=off", "GOVCS=*:off", "GOPROXY="+proxy,
		"GOPATH="+goPath, "GOCACHE="+buildCache, "TMPDIR="+t.TempDir(),
	)
	// The test is about files and versions. Optimized code and debug information would only make it slower. The
	// dependencies keep the flags of ./check, which has compiled them.
	const unoptimized = "'-gcflags=" + modulePath + "/...=-N -l -dwarf=false'"
	s.set("GOFLAGS=-trimpath -modcacherw -buildvcs=false -ldflags=-s " + unoptimized)
	return s
}

// publishGit makes a tree a git repository with a tag, and lets git use it for the URL of the module.
func publishGit(s *shell, tree string) {
	config := filepath.Join(s.t.TempDir(), "gitconfig")
	s.set("GIT_CONFIG_GLOBAL="+config, "GIT_CONFIG_NOSYSTEM=1", "GIT_ALLOW_PROTOCOL=file")
	s.set("GONOPROXY="+modulePath, "GOVCS="+modulePath+":git,*:off")
	s.run(tree, "git", "config", "--file", config, "url."+fileURL(tree)+".insteadOf", "https://"+modulePath)
	s.run(tree, "git", "init")
	s.run(tree, "git", "add", "--all")
	s.run(tree, "git", "-c", "user.name=test", "-c", "user.email=", "-c", "maintenance.auto=false",
		"commit", "--message", "Release")
	s.run(tree, "git", "tag", version)
}

// publishZip makes a tree a module zip, and adds a proxy that serves it.
func publishZip(s *shell, tree string) {
	var archive bytes.Buffer
	storetest.Must(s.t, zip.CreateFromDir(&archive, module.Version{Path: modulePath, Version: version}, tree))
	goMod, err := os.ReadFile(filepath.Join(tree, "go.mod"))
	storetest.Must(s.t, err)
	proxy := s.t.TempDir()
	dir := filepath.Join(proxy, modulePath, "@v")
	storetest.Must(s.t, os.MkdirAll(dir, 0o777))
	for name, content := range map[string][]byte{
		"list":            []byte(version + "\n"),
		version + ".info": fmt.Appendf(nil, `{"Version":%q}`, version),
		version + ".mod":  goMod,
		version + ".zip":  archive.Bytes(),
	} {
		storetest.Must(s.t, os.WriteFile(filepath.Join(dir, name), content, 0o666))
	}
	s.set("GOPROXY=" + fileURL(proxy) + "," + s.run(proxy, "go", "env", "GOPROXY"))
}

// The subtests run in turn and use the same version, so that the second one finds its packages in the build cache.
func TestLibraryAndToolWorkOutsideTheCheckout(t *testing.T) {
	long.Full(t)
	user := &shell{t: t, env: os.Environ()}
	proxy := dependencyProxy(user)
	buildCache := user.run(checkout, "go", "env", "GOCACHE")
	goPath := t.TempDir()
	install := func(t *testing.T, publish func(s *shell, tree string)) {
		s := newUser(t, goPath, buildCache, proxy)
		publish(s, copyTree(t, os.DirFS(checkout)))
		useLibrary(s)
		useTool(s)
	}
	t.Run("module zip", func(t *testing.T) { install(t, publishZip) })
	t.Run("git URL", func(t *testing.T) {
		if _, err := exec.LookPath("git"); err != nil {
			t.Skip("needs git in PATH")
		}
		install(t, publishGit)
	})
}

// useLibrary runs a program twice in a new module, and compiles the packages that it does not import.
func useLibrary(s *shell) {
	dir := s.t.TempDir()
	storetest.Must(s.t, os.CopyFS(dir, os.DirFS("testdata")))
	s.run(dir, "go", "mod", "init", "program")
	s.run(dir, "go", "get", modulePath+"@"+version)
	s.run(dir, "go", "build")
	store := s.t.TempDir()
	s.run(dir, "./program", store, "one")
	if out := s.run(dir, "./program", store, "two"); out != "0 one\n1 two" {
		s.t.Errorf("the program has printed %q", out)
	}
	s.run(dir, "go", "get", modulePath+"/...@"+version)
	s.run(dir, "go", "list", "-export", modulePath+"/...") // unlike go build, it does not link each command
}

// useTool installs the tool, and checks its version and the result of the demo.
func useTool(s *shell) {
	dir := s.t.TempDir()
	s.set("GOBIN=" + dir)
	s.run(dir, "go", "install", modulePath+"/cmd/warmlog@"+version)
	if out := s.run(dir, "./warmlog", "--version"); !strings.HasPrefix(out, "warmlog "+version+" ") {
		s.t.Errorf("--version has printed %q, want the version %s", out, version)
	}
	out := s.run(dir, "./warmlog", "demo", "--json", "--messages", "3001", "--body", "300", "--memory", "20000")
	var demo struct {
		Read []struct {
			Messages     int
			SuggestSlave bool
		}
	}
	storetest.Must(s.t, json.Unmarshal([]byte(out), &demo))
	if len(demo.Read) != 2 {
		s.t.Fatalf("the demo has not run two consumers: %s", out)
	}
	near, far := demo.Read[0], demo.Read[1]
	if near.SuggestSlave || !far.SuggestSlave || far.Messages != 3001 {
		s.t.Errorf("only the consumer that is far behind should be sent to the slave, and read all messages: %s", out)
	}
}
