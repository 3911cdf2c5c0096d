package acl

import (
	"bytes"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
)

func TestMostSpecificEntryDecides(t *testing.T) {
	u := User{Entries: []Entry{
		{Resource: "*", Actions: Get},
		{Resource: "Topic:*", Actions: Pub | Sub},
		{Resource: "Topic:hr*", Actions: All, Deny: true},
		{Resource: "Topic:hr", Actions: Sub},
		{Resource: "Group:near", Actions: Sub, Sources: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}},
		{Resource: "Group:far", Actions: Sub, Sources: []netip.Prefix{netip.MustParsePrefix("11.0.0.0/8")}},
	}}
	for range 2 {
		for _, row := range []struct {
			actions  Actions
			resource string
			want     bool
		}{
			{Pub, "Topic:a", true}, {Delete, "Topic:a", false}, {Get, "Group:a", true}, {Sub, "Group:a", false},
			{Sub | Get, "Topic:hr-wages", false}, {Sub, "Topic:hr", true}, {Pub, "Topic:hr", false},
			{Sub, "Group:near", true}, {Sub, "Group:nearer", false}, {Sub, "Group:far", false},
		} {
			if u.May(row.actions, row.resource, netip.MustParseAddr("::ffff:10.1.2.3")) != row.want {
				t.Errorf("%v on %s: want %v", row.actions.Names(), row.resource, row.want)
			}
		}
		slices.Reverse(u.Entries)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func load(t *testing.T, dir, password string) *Table {
	table, err := Load(dir, remoting.Credentials{AccessKey: "root", SecretKey: password})
	must(t, err)
	return table
}

func create(*User) (*User, error) { return &User{Password: "open sesame"}, nil }

func TestPasswordsStayPrivate(t *testing.T) {
	dir := t.TempDir()
	table := load(t, dir, "secret")
	must(t, table.Change("shop", create))
	if st, err := os.Stat(File(dir)); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v, %v", st, err)
	}
	sealed := table.stored().Seal([]byte("open sesame"))
	if bytes.Contains(sealed, []byte("sesame")) {
		t.Error("the sealed text has the password")
	}
	if _, err := load(t, t.TempDir(), "other").stored().Unseal(sealed); err == nil {
		t.Error("the users of another administrator are accepted")
	}
}

func TestFaultsOfTheFile(t *testing.T) {
	dir := t.TempDir()
	table := load(t, dir, "secret")
	must(t, os.MkdirAll(File(dir)+".tmp", 0o755))
	if err := table.Change("shop", create); err == nil || len(table.Names()) != 1 {
		t.Errorf("a change that is not saved returns %v, and leaves %v", err, table.Names())
	}
	must(t, os.WriteFile(File(dir), nil, 0o600))
	if _, err := Load(dir, table.Admin()); err == nil || !strings.Contains(err.Error(), File(dir)) {
		t.Errorf("an empty file: %v", err)
	}
}

func TestReloadReadsOtherProcessesAndKeepsMergedUsers(t *testing.T) {
	dir := t.TempDir()
	running, remote := load(t, dir, "secret"), load(t, t.TempDir(), "secret")
	must(t, running.Change("leaving", create))
	waiting := load(t, dir, "secret")
	must(t, remote.Change("merged", create))
	waiting.stored().Edit(func(own *tables.Configs[User]) bool {
		changed, _ := own.Merge(remote.stored().All())
		return changed
	})
	must(t, running.Change("leaving", func(*User) (*User, error) { return nil, nil }))
	must(t, running.Change("joining", create))

	must(t, waiting.Reload())
	must(t, waiting.Save())
	for name, want := range map[string]bool{"leaving": false, "joining": true, "merged": true} {
		if _, exists := load(t, dir, "secret").User(name); exists != want {
			t.Errorf("user %s exists: %v", name, exists)
		}
	}
}
