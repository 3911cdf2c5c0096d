package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

const peerSecret = "the secret of this test"

// secretFile returns a file with a secret and a line break.
func secretFile(t *testing.T, secret string) string {
	path := filepath.Join(t.TempDir(), "secret")
	storetest.Must(t, os.WriteFile(path, []byte(secret+"\n"), 0o600))
	return path
}

// startPeer starts the broker of a machine in the short form.
func (g *votingGroup) startPeer(m *machine) {
	g.t.Helper()
	var all []string
	for _, other := range g.machines {
		all = append(all, other.ha)
	}
	m.process = start(g.t, slices.Concat(strings.Fields("serve --json --segment-size=1m"), g.flags, g.security,
		[]string{"--dir", m.dir, "--listen", m.listen, "--self", m.ha, "--peers", strings.Join(all, ",")})...)
	wantText(g.t, lines[servingJSON](g.t, m.line())[0].HA, m.ha)
}

func TestPeersElectAMasterThroughOnePort(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 1, 2, 3)
	g.security = []string{"--secret-file", secretFile(t, peerSecret)}
	for _, m := range g.machines {
		m.voter = m.ha
		g.startPeer(m)
	}
	first := g.awaitMaster(3)
	g.send(first)
	g.awaitMembers(g.machines...)

	// The same flags must not found a second group on an empty disk.
	first.kill()
	storetest.Must(t, os.RemoveAll(first.dir))
	g.send(g.otherBroker(first))
	g.startPeer(first)
	g.wantMessages(g.machines...)
}

func TestPeersRefuseFlagsThatTheyReplace(t *testing.T) {
	t.Parallel()
	const self = "--self 127.0.0.1:1 "
	for flags, want := range map[string]string{
		"--peers 127.0.0.1:1":               "--self is",
		"--self :1":                         "--self is",
		self + "--peers 127.0.0.1:2":        "--peers must list all nodes",
		self + "--peers=":                   "--peers has no address",
		self + "--peers=,,":                 "--peers has no address",
		"--peers=":                          "--peers has no address",
		self + "--init":                     "take the place of --init",
		self + "--lease raft://127.0.0.1:1": "take the place of --lease",
		self + "--replica 127.0.0.1:2":      "take the place of --replica",
		self + "--broker-id 0":              "--self excludes --broker-id 0",
		self + "--lease-ttl 1ms":            "must be at least 1s",
		self + "--ha :1":                    "--secret-file",
	} {
		wantRefused(t, exitMisuse, want, append(strings.Fields("serve "+flags), "--dir", t.TempDir())...)
	}
}

// The id names the node, so a new release must derive the same one.
func TestDefaultBrokerIDIsStable(t *testing.T) {
	if got := brokerIDOf("a:10912"); got != 971111 {
		t.Errorf("the id is %d", got)
	}
}

func TestEmptyPeersInTheFileAreRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"self=127.0.0.1:1\npeers=\n", "self=\npeers=\n"} {
		path := filepath.Join(t.TempDir(), "broker.conf")
		storetest.Must(t, os.WriteFile(path, []byte(text), 0o600))
		wantRefused(t, exitMisuse, "--peers has no address", "serve", "-c", path, "--dir", t.TempDir())
	}
}
