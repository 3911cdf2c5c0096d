// Package etcdtest runs a real etcd for tests, which can stop, pause, isolate, restart and restore its members.
package etcdtest

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Server is a member of etcd. Its methods must not be called concurrently.
type Server struct {
	Address string // HOST:PORT for clients; a restart keeps it

	t       testing.TB
	host    string
	dir     string
	peer    string // URL for the other members
	initial string // names and URLs of all members
	flags   []string
	login   []string          // flags of etcdctl
	process *testproc.Process // nil: it is stopped
}

// Start starts an etcd with one member and an empty disk, and ends it with the test. It skips the test if no etcd is
// installed. The flags are passed to etcd.
func Start(t testing.TB, flags ...string) *Server {
	t.Helper()
	s := newServer(t, peerPort, flags)
	s.Restart()
	return s
}

const peerPort = ":2380"

// newServer returns a stopped server that other members reach at a port. It has a loopback address of its own, so its
// ports are free, and stay free while it is stopped.
func newServer(t testing.TB, port string, flags []string) *Server {
	t.Helper()
	if _, err := exec.LookPath("etcd"); err != nil {
		t.Skip("needs etcd in PATH: Debian's package is etcd-server")
	}
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
	s := &Server{Address: host + ":2379", t: t, host: host, dir: filepath.Join(t.TempDir(), "etcd"), flags: flags}
	s.peer = "http://" + host + port
	s.initial = host + "=" + s.peer
	t.Cleanup(s.Stop)
	return s
}

// Restart stops the server if it runs, starts it with its data, and waits until it answers.
func (s *Server) Restart() {
	s.t.Helper()
	s.Stop()
	s.launch()
	s.awaitHealth()
}

// identity returns the flags that a start and a restore have in common.
func (s *Server) identity() []string {
	return []string{"--name", s.host, "--data-dir", s.dir,
		"--initial-advertise-peer-urls", s.peer, "--initial-cluster", s.initial}
}

func (s *Server) launch() {
	s.t.Helper()
	client := "http://" + s.Address
	// Leases have a minimum duration of 1.5 election timeouts, rounded up to seconds.
	cmd := exec.Command("etcd", slices.Concat(s.identity(), []string{"--logger", "zap", "--log-level", "error",
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", "http://" + s.host + peerPort,
		"--heartbeat-interval", "50", "--election-timeout", "500", "--bcrypt-cost", "4",
		"--unsafe-no-fsync", // the data survives a kill, and a busy disk delays no answer
	}, s.flags)...)
	s.process = testproc.Launch(s.t, cmd)
}

func (s *Server) awaitHealth() {
	s.t.Helper()
	waitfor.True(s.t, "a healthy etcd", func() bool {
		s.process.WantRunning()
		return s.healthy()
	})
}

func (s *Server) healthy() bool {
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Second}
	r, err := c.Get("http://" + s.Address + "/health")
	if err != nil {
		return false
	}
	defer r.Body.Close()
	return r.StatusCode == http.StatusOK
}

// Stop kills the server. Its data stays.
func (s *Server) Stop() {
	if s.process != nil {
		s.process.Kill()
		s.process = nil
	}
}

// Wipe gives a stopped server an empty disk.
func (s *Server) Wipe() {
	s.t.Helper()
	if err := os.RemoveAll(s.dir); err != nil {
		s.t.Fatal(err)
	}
}

// Pause stops the process with SIGSTOP: it accepts connections and never answers.
func (s *Server) Pause() {
	s.t.Helper()
	waitfor.Pause(s.t, s.process.Cmd.Process)
}

// Resume continues a paused process.
func (s *Server) Resume() { s.process.Signal(syscall.SIGCONT) }
