package broker_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func flipMiddle(t *testing.T, path string) {
	t.Helper()
	info, err := os.Stat(path)
	must(t, err)
	storetest.Flip(t, path, info.Size()/2, 0)
}

// A new JSON file must get a checksum, and a row in the list of package layout.
func TestFlippedBitIsFoundInEachJSONFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := begin(t, secured(t, broker.Options{Dir: dir}))
	c := addUser(t, b, "shop", "Allow All *")
	c.send("Orders", 0, "x")
	c.send("Deleted", 0, "x")
	c.succeeds(login(t, b, "root", "secret").ask(remoting.DeleteTopicInBroker, "", "topic", "Deleted"))
	must(t, b.Close())
	if all := layout.CorruptFiles(layout.Store(dir)); len(all) > 0 {
		t.Fatalf("corrupt are %v", all)
	}

	var flipped, found []string
	hasNoState := []string{"owner", "replication.spare", "manifest"}
	for _, folder := range []string{"config", "warmlog"} {
		must(t, filepath.WalkDir(filepath.Join(dir, folder), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || slices.Contains(hasNoState, d.Name()) {
				return err
			}
			text, err := os.ReadFile(path)
			if bytes.HasPrefix(text, []byte(`{"`)) {
				flipMiddle(t, path)
				flipped = append(flipped, path)
			}
			return err
		}))
	}
	for _, c := range layout.CorruptFiles(layout.Store(dir)) {
		found = append(found, c.File)
	}
	if slices.Sort(found); len(found) < 10 || !slices.Equal(found, flipped) {
		t.Errorf("found %q, want %q", found, flipped)
	}
	b = open(t, secured(t, broker.Options{Dir: dir}))
	if answer := login(t, b, "root", "secret").pull("G", "Orders", 0, 0, 60_000); len(bodies(t, answer.Body)) != 1 {
		t.Errorf("the pull returns %+v", answer)
	}
}

func TestCorruptUsersAdmitOnlyTheAdministrator(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := begin(t, secured(t, broker.Options{Dir: dir}))
	addUser(t, b, "shop", "Allow All *")
	must(t, b.Close())
	flipMiddle(t, acl.File(dir))

	b = begin(t, secured(t, broker.Options{Dir: dir}))
	for _, c := range []client{connect(t, b), login(t, b, "shop", "secret")} {
		wantCode(t, c.ask(remoting.GetAllGroupConfig, ""), remoting.NoPermission)
	}
	wantCode(t, login(t, b, "root", "secret").ask(remoting.GetAllGroupConfig, ""), remoting.Success)
	must(t, b.Close())
	paths := layout.Store(dir)
	if !paths.IsAside(paths.Users()) || layout.LacksChecksum(paths.Users()) || len(layout.CorruptFiles(paths)) > 0 {
		t.Error("the store needs a copy of the corrupt file, and a valid file that keeps it protected")
	}
}

func TestCorruptTablesRestoreNoWithdrawnPermission(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir})
	c := connect(t, b)
	c.send("Orders", 0, "x")
	c.send("Wages", 0, "x")
	c.configureGroup("G", `"consumeEnable":true`)
	c.configureGroup("G", `"consumeEnable":false`)
	c.configureTopic("Wages", 2, "SINGLE_TAG")
	must(t, b.Close())
	flipMiddle(t, filepath.Join(dir, "config", "topics.json"))
	flipMiddle(t, filepath.Join(dir, "config", "subscriptionGroup.json"))

	c = connect(t, open(t, broker.Options{Dir: dir}))
	wantCode(t, c.pull("G", "Orders", 0, 0, 0), remoting.NoPermission)
	wantCode(t, c.pull("H", "Wages", 0, 0, 0), remoting.NoPermission)
}
