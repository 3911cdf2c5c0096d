package examples

import (
	"context"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// output collects what a process prints.
type output struct{ testproc.Log }

// lines returns the whole lines.
func (o *output) lines() []string {
	lines := strings.Split(o.String(), "\n")
	return lines[:len(lines)-1]
}

// trio is three processes of a program with the flags -dir, -http, -self and -peers.
type trio struct {
	t       testing.TB
	program string
	dirs    [3]string
	http    [3]string
	self    [3]string
	kill    [3]func()
	pids    [3]int
	outputs []*output // of each run of a node
}

func startTrio(t testing.TB, name string) *trio {
	p := &trio{t: t, program: build(t, name)}
	for i := range p.dirs {
		p.dirs[i], p.http[i], p.self[i] = t.TempDir(), testport.Address(t), testport.Address(t)
	}
	p.startAll()
	return p
}

func TestEmptyPeersAreRefused(t *testing.T) {
	for _, name := range []string{"eventstore", "stream"} {
		out, err := exec.Command(build(t, name), "-peers=", "-self=none").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "-peers: it has no address") {
			t.Errorf("%s ends with %v: %s", name, err, out)
		}
	}
}

// start runs a node, always with the same flags, and returns once it listens.
func (p *trio) start(i int) {
	peers := strings.Join(p.self[:], ",")
	cmd := exec.Command(p.program, "-dir", p.dirs[i], "-http", p.http[i], "-self", p.self[i], "-peers", peers)
	printed := &output{}
	cmd.Stdout, p.outputs = printed, append(p.outputs, printed)
	p.kill[i] = run(p.t, cmd)
	p.pids[i] = cmd.Process.Pid
	testproc.AwaitListener(p.t, p.http[i])
}

func (p *trio) startAll() {
	for i := range p.dirs {
		p.start(i)
	}
}

func (p *trio) killAll() {
	for _, kill := range p.kill {
		kill()
	}
}

// crash kills each node in turn, and then all of them. Before each step and after the last one, it waits until a count
// of acknowledged events has grown. So two nodes must go on without the third.
func (p *trio) crash(acknowledged func() int) {
	progress := func() { waitfor.AtLeast(p.t, "acknowledged events", acknowledged()+40, acknowledged) }
	for i, kill := range p.kill {
		progress()
		kill()
		progress()
		p.start(i)
	}
	progress()
	p.killAll()
	p.startAll()
	progress()
}

// call sends a request. The status is 0 if there is no whole answer.
func call(ctx context.Context, method, url, body string) (status int, answer string) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+url, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	r, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		return 0, err.Error()
	}
	return r.StatusCode, string(text)
}
