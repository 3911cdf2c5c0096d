package compat

import (
	"archive/zip"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const modulePath = "github.com/warmlog/warmlog"

var record = flag.String("record", "", "write the baseline of this git revision, instead of comparing")

var (
	sourceDir string // the module under test: the working tree, or the release that is recorded
	workDir   string // for the files that the tests share
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := runTests(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runTests sets the directories and runs the tests. Their result becomes the exit code when TestMain returns.
func runTests(m *testing.M) (err error) {
	if sourceDir, err = filepath.Abs("../.."); err != nil {
		return err
	}
	if workDir, err = os.MkdirTemp("", "warmlog-compat-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(workDir)) }()
	if *record != "" {
		if sourceDir, err = checkOut(*record); err != nil {
			return err
		}
	}
	m.Run()
	return nil
}

// checkOut writes the files of a revision into a new directory.
func checkOut(revision string) (dir string, err error) {
	if strings.Contains(revision, "/") {
		return "", fmt.Errorf("the revision %s names a directory, so it must not contain a slash", revision)
	}
	archive, err := outputOf(sourceDir, "git", "archive", "--format=zip", revision)
	if err != nil {
		return "", err
	}
	files, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		return "", err
	}
	dir = filepath.Join(workDir, "release-"+revision)
	return dir, os.CopyFS(dir, files)
}

// outputOf runs a program in a directory, and returns its standard output.
func outputOf(dir, program string, args ...string) ([]byte, error) {
	return outputOfCommand(command(dir, program, args...))
}

// command returns a program for a directory, outside of any workspace of Go.
func command(dir, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOWORK=off")
	return cmd
}

func outputOfCommand(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return out, nil
}

// goCommand runs the go command in a directory, after listFiles.
func goCommand(dir string, args ...string) ([]byte, error) {
	if err := listFiles(dir); err != nil {
		return nil, err
	}
	return outputOf(dir, "go", args...)
}

// listFiles lists the files below a directory: the cache of go test knows what the test has opened, but not what a
// child process has read.
func listFiles(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && path != dir && entry.IsDir() && strings.HasPrefix(entry.Name(), ".") {
			return fs.SkipDir
		}
		return nil // the go command reports the errors that matter
	})
}
