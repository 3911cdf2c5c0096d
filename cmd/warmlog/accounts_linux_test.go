package main

import (
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/cluster"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const (
	ownAccount, otherAccount = 4711, 4712

	accountRefusal = "serves only the account of its process, and root"
)

// startAs starts the tool as an account.
func startAs(t *testing.T, uid uint32, line string) *process {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	p := prepare(t, strings.Fields(line)...)
	p.Path, p.Dir = "/proc/self/exe", "/" // only root can enter the directory of the test binary
	p.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	storetest.Must(t, p.start())
	return p
}

// serveAsOwnAccount starts a broker with a voter on its replication port.
func serveAsOwnAccount(t *testing.T, flags string) (*process, servingJSON) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := t.TempDir()
	storetest.Must(t, os.Chmod(dir+"/..", 0o755))
	storetest.Must(t, os.Chown(dir, ownAccount, ownAccount))
	p := startAs(t, ownAccount, "serve --json --segment-size=1m --disk-limits=0 --name-service=127.0.0.1:0 "+
		"--http=127.0.0.1:0 --dir "+dir+" --listen "+testport.BrokerAddress(t)+" --self "+testport.Address(t)+flags)
	return p, lines[servingJSON](t, p.line())[0]
}

// wantAccountRefused runs a command as another account, and checks that its error names the remedies.
func wantAccountRefused(t *testing.T, line, credentials string) {
	t.Helper()
	p := startAs(t, otherAccount, line)
	p.exit(exitFailed)
	for _, want := range []string{accountRefusal, "user id 4712", credentials, "--trusted-network"} {
		if p.err.Count(want) == 0 {
			t.Errorf("%s: the error lacks %q: %s", line, want, p.err)
		}
	}
}

func TestBrokerWithoutCredentialsServesOnlyItsAccountAndRoot(t *testing.T) {
	t.Parallel()
	server, serving := serveAsOwnAccount(t, "")
	second, err := net.ResolveTCPAddr("tcp", serving.Address)
	storetest.Must(t, err)
	second.Port -= 2
	for line, credentials := range map[string]string{
		"status --timeout 3m --broker " + serving.Address: "--admin-file",
		"status --timeout 3m --broker " + second.String(): "--admin-file",
		"voters --lease raft://" + serving.HA:             "--secret-file",
	} {
		startAs(t, ownAccount, line).exit(exitGood)
		startAs(t, 0, line).exit(exitGood)
		wantAccountRefused(t, line, credentials)
	}
	wantAccountRefused(t, "status --timeout 3m --broker "+serving.NameServers[0], "--admin-file")
	wantAccountRefused(t, "status --timeout 3m --node "+serving.HA, "--secret-file")

	page := http.Transport{DialContext: testport.DialerOf(t, otherAccount).DialContext, DisableKeepAlives: true}
	answer, err := (&http.Client{Transport: &page}).Get("http://" + serving.HTTP + "/status.json")
	storetest.Must(t, err)
	if storetest.Must(t, answer.Body.Close()); answer.StatusCode != http.StatusOK {
		t.Errorf("the status port answers %s", answer.Status)
	}
	for _, port := range []string{"port for clients", "name service", "replication port", "port of the voter"} {
		waitfor.State(t, "a log line of the "+port, func() (string, bool) {
			return server.err.String(), server.err.Count(port+" has no credentials") > 0
		})
	}
	server.stop()
}

func TestTrustedNetworkAdmitsOtherAccounts(t *testing.T) {
	t.Parallel()
	server, serving := serveAsOwnAccount(t, " --trusted-network")
	startAs(t, otherAccount, "status --timeout 3m --broker "+serving.Address).exit(exitGood)
	startAs(t, otherAccount, "voters --lease raft://"+serving.HA).exit(exitGood)
	server.stop()
}

func TestNodeServesAnotherAccountOnlyWithASecret(t *testing.T) {
	t.Parallel()
	open := func(secret string) (address string) {
		o := cluster.Options{Self: testport.Address(t), Secret: []byte(secret), Node: smallNode()}
		n, err := cluster.Open(t.Context(), t.TempDir(), o)
		storetest.Must(t, err)
		t.Cleanup(func() { storetest.Must(t, n.Close()) })
		waitfor.Call(t, "the master", n.Ready)
		return o.Self
	}
	wantAccountRefused(t, "topics --timeout 3m --node "+open(""), "--secret-file")

	file := secretFile(t, peerSecret)
	storetest.Must(t, os.Chmod(filepath.Dir(filepath.Dir(file)), 0o755))
	storetest.Must(t, errors.Join(os.Chmod(filepath.Dir(file), 0o755), os.Chown(file, otherAccount, -1)))
	startAs(t, otherAccount, "topics "+patient+" --secret-file "+file+" --node "+open(peerSecret)).exit(exitGood)
}
