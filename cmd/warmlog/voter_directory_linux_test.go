package main

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// voterFiles returns the content of the files of the voter in a store's directory.
func voterFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	storetest.Must(t, filepath.WalkDir(layout.Store(dir).VoterDir(), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		files[path] = string(content)
		return err
	}))
	if len(files) == 0 {
		t.Fatal("the voter has no file")
	}
	return files
}

// The voter starts first, so its directory is there when the store is created.
func TestCommandsIgnoreTheDirectoryOfTheVoter(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 1)
	g.begin()
	m, backup := g.machines[0], t.TempDir()
	good(t, "backup", m.dir, backup)
	m.stop()
	before := voterFiles(t, m.dir)

	for _, line := range []string{"inspect DIR", "verify DIR", "repair DIR", "backup DIR COPY", "diff DIR COPY"} {
		args := strings.Fields(strings.NewReplacer("DIR", m.dir, "COPY", backup).Replace(line))
		if out := good(t, args...); strings.Contains(out, "voter") {
			t.Errorf("%s mentions the voter:\n%s", line, out)
		}
	}
	if !maps.Equal(voterFiles(t, m.dir), before) {
		t.Error("a command has changed the files of the voter")
	}
	if _, err := os.Stat(layout.Store(backup).VoterDir()); !os.IsNotExist(err) {
		t.Errorf("the backup has the voter: %v", err)
	}
	g.start(m)
	g.wantMessages(m)
}

func TestDirectoryOfAnArbiterIsNoStore(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 0)
	m := g.machines[0]
	g.start(m)
	id := g.awaitMembers(m)[m.voter].ID
	wantRefused(t, exitFailed, "is not a store", "inspect", m.dir)
	m.stop()

	m.id = 1
	g.begin()
	if now := g.awaitMembers(m)[m.voter].ID; now != id {
		t.Errorf("the voter of the broker is %s, and that of the arbiter was %s", now, id)
	}
}

func TestVoterOfRootKeepsTheOwnerOfTheStore(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 1)
	m := g.machines[0]
	m.dir = give(t, t.TempDir(), service)
	g.begin()
	// A file belongs to root for a moment after its creation, and a kill could fall into that.
	waitfor.Success(t, "the owner of all files", func() error { return checkOwner(m.dir, service) })
}

// The second broker has other addresses, so only the directory keeps it from running.
func TestSecondBrokerInADirectoryIsRefusedOrWaits(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 1)
	g.begin()
	first, second := g.machines[0], newMachine(t, 1)
	args := append(g.commandLine("serve --broker-id 1 --name-service="),
		"--dir", first.dir, "--listen", second.listen, "--ha", second.ha, "--voter", first.voter)
	wantRefused(t, exitFailed, "set --wait", args...)
	wantRefused(t, exitFailed, "in use", append(args, "--wait=50ms")...)

	second.process, second.dir = start(t, append(args, "--wait=1h")...), first.dir
	g.send(first)
	first.stop()
	second.line()
	g.wantMessages(second)
}
