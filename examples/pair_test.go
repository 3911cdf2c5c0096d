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

// pair is a master and its slave, of a program with the flags -dir, -http, -ha and -master, and the route /promote.
type pair struct {
	t       testing.TB
	program string
	dirs    [2]string
	http    [2]string
	ha      [2]string
	kill    [2]func()
	pids    [2]int
	outputs []*output // of each run of a node
}

func startPair(t testing.TB, name string) *pair {
	p := &pair{t: t, program: build(t, name)}
	for i := range 2 {
		p.dirs[i], p.http[i], p.ha[i] = t.TempDir(), testport.Address(t), testport.Address(t)
	}
	p.start(0)
	p.start(1)
	return p
}

// start runs a node, always with the same flags: a promotion outlasts them.
func (p *pair) start(i int) {
	cmd := exec.Command(p.program, "-dir", p.dirs[i], "-http", p.http[i], "-ha", p.ha[i])
	if i == 1 {
		cmd.Args = append(cmd.Args, "-master", p.ha[0])
	}
	printed := &output{}
	cmd.Stdout, p.outputs = printed, append(p.outputs, printed)
	p.kill[i] = run(p.t, cmd)
	p.pids[i] = cmd.Process.Pid
}

// crash kills the master, then the slave, then the master for a promotion, and then both. Before each step and after
// the last one, it waits until a count of acknowledged events has grown.
func (p *pair) crash(acknowledged func() int) {
	progress := func() { waitfor.AtLeast(p.t, "acknowledged events", acknowledged()+60, acknowledged) }
	for i := range 2 {
		progress()
		p.kill[i]()
		p.start(i)
	}
	progress()
	p.kill[0]()
	post(p.t, p.http[1]+"/promote", "")
	p.start(0)
	progress()
	p.kill[0]()
	p.kill[1]()
	p.start(0)
	p.start(1)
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
