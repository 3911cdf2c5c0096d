package upgrade_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var embedderBuilds = map[release]func() (string, error){
	today:       sync.OnceValues(today.buildEmbedder),
	lastRelease: sync.OnceValues(lastRelease.buildEmbedder),
}

// embed starts a program that embeds the package node of a release.
func (r release) embed(t *testing.T, c nodeproc.Config) *nodeproc.Process {
	t.Helper()
	r.tool(t) // unpacks the source, or skips the test
	path, err := embedderBuilds[r]()
	storetest.Must(t, err)
	return nodeproc.Start(t, exec.Command(path), c)
}

func (r release) buildEmbedder() (path string, err error) {
	return r.buildProgram("nodeproc")
}

// buildProgram builds a program of testdata with the unpacked source of a release, and some files of the working tree.
func (r release) buildProgram(name string, files ...string) (path string, err error) {
	program, source := "tests/upgrade/testdata/"+name, moduleRoot
	if r != today {
		source = filepath.Join(toolsDir, "warmlog-"+string(r)+".source")
		for _, file := range append(files, program+"/main.go") {
			if err := copyFile(filepath.Join(source, file), filepath.Join(moduleRoot, file)); err != nil {
				return "", err
			}
		}
	}
	path = filepath.Join(toolsDir, name+"-"+string(r))
	return path, buildFrom(source, "./"+program, path)
}

func copyFile(to, from string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return os.WriteFile(to, content, 0o600)
}
