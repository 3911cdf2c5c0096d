package upgrade_test

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var record = flag.Bool("record", false, "add the stores of the last release that testdata lacks")

// recorders let a release leave a store of each kind in the directory of an empty fixture.
var recorders = map[string]func(*testing.T, release, fixture){
	"amended": leaveAmended, "branches": leaveBranches, "history": leaveHistory,
	"quorum": leaveQuorum, "trimmed": leaveTrimmed,

	"archive": leaveTopics, "archive-killed": leaveTopics,
	"cluster": leaveCluster, "cluster-killed": leaveCluster,
	"consumers": leaveConsumers, "consumers-killed": leaveConsumers,
	"settings": leaveSettings, "settings-killed": leaveSettings,
	"topics": leaveTopics, "topics-killed": leaveTopics,
	"voter": leaveVoter, "voter-killed": leaveVoter,
	"work": leaveWork, "work-killed": leaveWork,
}

// Without -record, only ./check --full runs this test, so that the recorders still work at the next release.
func TestRecord(t *testing.T) {
	if !*record {
		long.Full(t)
	}
	for kind, leave := range recorders {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f := emptyFixture(t, lastRelease, kind)
			leave(t, lastRelease, f)
			f.write(t, "messages.jsonl", lastRelease.run(t, "cat", f.dir()))
			if *record {
				f.save(t)
			}
			wantWhole(t, fixtureIn(t, f.root))
		})
	}
}

func TestLastReleaseHasAStoreOfEachKind(t *testing.T) {
	if *record {
		t.Skip("skipped by design: the stores are being recorded")
	}
	for kind := range recorders {
		if _, err := os.Stat(fixtures.ReleaseArchive(string(lastRelease) + "-" + kind)); err != nil {
			t.Errorf("%v: add it with -record", err)
		}
	}
}

func emptyFixture(t *testing.T, r release, kind string) fixture {
	root := filepath.Join(t.TempDir(), "warmlog-"+string(r)+"-"+kind)
	storetest.Must(t, os.Mkdir(root, 0o755))
	return fixture{Store: layout.Store(filepath.Join(root, "store")), root: root}
}

// write adds a file beside the store.
func (f fixture) write(t *testing.T, name string, content []byte) {
	storetest.Must(t, os.WriteFile(f.path(name), content, 0o644))
}

// end stops or kills some brokers, as the kind of the fixture says.
func (f fixture) end(nodes ...*node) {
	for _, n := range nodes {
		if f.isKilled() {
			n.kill()
		}
		n.stop()
	}
}

// save adds a fixture to testdata. It never replaces a store.
func (f fixture) save(t *testing.T) {
	name := filepath.Base(f.root)
	path := fixtures.ReleaseArchive(strings.TrimPrefix(name, "warmlog-"))
	if _, err := os.Stat(path); err == nil {
		return
	}
	path, err := filepath.Abs(path)
	storetest.Must(t, err)
	tar := exec.Command("tar", "-czS", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-f", path, name)
	tar.Dir = filepath.Dir(f.root)
	if out, err := tar.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
