package etcdtest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The account that [Server.EnableAuth] creates.
const (
	User     = "root"
	Password = "secret"
)

// EnableAuth lets all members require [User] and [Password].
func (s *Server) EnableAuth() {
	s.t.Helper()
	for _, step := range [][2]string{
		{"auth/user/add", `{"name":"` + User + `","password":"` + Password + `"}`},
		{"auth/user/grant", `{"user":"` + User + `","role":"root"}`},
		{"auth/enable", "{}"},
	} {
		waitfor.Success(s.t, step[0], func() error {
			err := s.post(step[0], step[1], new(struct{}))
			if err != nil && strings.Contains(err.Error(), "already exists") { // an earlier answer was lost
				return nil
			}
			return err
		})
	}
	s.login = []string{"--user", User + ":" + Password}
}

// post sends a request to etcd's JSON gateway, and decodes the answer.
func (s *Server) post(method, request string, answer any) error {
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	r, err := c.Post("http://"+s.Address+"/v3/"+method, "application/json", strings.NewReader(request))
	if err != nil {
		return err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	if r.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", method, body)
	}
	return json.Unmarshal(body, answer)
}

// Control runs etcdctl with the server as its endpoint. It skips the test if etcdctl is not installed.
func (s *Server) Control(args ...string) {
	s.t.Helper()
	common := []string{"--endpoints", s.Address, "--dial-timeout", "1m", "--command-timeout", "1m"}
	s.run("etcdctl", append(append(common, s.login...), args...))
}

func (s *Server) run(program string, args []string) {
	s.t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		s.t.Skipf("needs %s in PATH: Debian's package is etcd-client", program)
	}
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		s.t.Fatalf("%s %v: %v: %s", program, args, err, out)
	}
}

// Snapshot saves a backup with etcdctl, and returns its path.
func (s *Server) Snapshot() string {
	s.t.Helper()
	path := filepath.Join(s.t.TempDir(), "snapshot.db")
	s.Control("snapshot", "save", path)
	return path
}

// RestoreProgram returns the name of the program that has the command "snapshot restore".
func RestoreProgram() string {
	if _, err := exec.LookPath("etcdutl"); err == nil { // since etcd 3.5
		return "etcdutl"
	}
	return "etcdctl"
}

// Restore stops the server, replaces its data by a snapshot, and starts it.
func (s *Server) Restore(snapshot string) {
	s.t.Helper()
	s.Stop()
	s.Wipe()
	s.run(RestoreProgram(), append([]string{"snapshot", "restore", snapshot}, s.identity()...))
	s.Restart()
}
