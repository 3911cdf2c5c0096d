package examples

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

var must = storetest.Must

func build(t testing.TB, name string) string { return testproc.Build(t, "./examples/"+name) }

// start runs a program in its directory until kill is called or the test ends.
func start(t *testing.T, program string, args ...string) (stdout io.Reader, kill func()) {
	cmd := exec.Command(program, args...)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	return stdout, run(t, cmd)
}

// run is start for a command.
func run(t testing.TB, cmd *exec.Cmd) (kill func()) {
	cmd.Dir, cmd.Stderr = filepath.Dir(cmd.Path), t.Output()
	must(t, cmd.Start())
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	return kill
}

// serve starts a program, and returns the two addresses that it prints.
func serve(t *testing.T, program string, args ...string) (first, second string, kill func()) {
	stdout, kill := start(t, program, args...)
	var err error
	waitfor.Return(t, "the addresses", func() { _, err = fmt.Fscan(stdout, &first, &second) })
	must(t, err)
	return first, second, kill
}

func TestResumeContinuesAfterARestart(t *testing.T) {
	long.Slow(t)
	program, dir := build(t, "resume"), t.TempDir()
	for _, want := range []string{"0 a\n1 b\n", "2 a\n3 b\n"} {
		if out, err := exec.Command(program, dir, "a", "b").CombinedOutput(); err != nil || string(out) != want {
			t.Fatalf("%q, %v, want %q", out, err, want)
		}
	}
}

func TestShipperWritesEachRecordOnceAcrossKills(t *testing.T) {
	long.Slow(t)
	program, file := build(t, "shipper"), filepath.Join(t.TempDir(), "out")
	store := storetest.Create(t, t.TempDir(), warmlog.Options{})
	read := func(path string) []byte {
		text, _ := os.ReadFile(path) // it may not exist yet
		return text
	}
	var end int64
	for range 3 {
		saved := read(file + ".position")
		_, kill := start(t, program, store.Dir(), file)
		end = storetest.Append(t, store, "orders", 0, end, 200)
		storetest.Await(t, "a new position", func() bool { return !bytes.Equal(read(file+".position"), saved) })
		end = storetest.Append(t, store, "orders", 0, end, 200)
		waitfor.AtLeast(t, "all lines", end, func() int64 { return int64(bytes.Count(read(file), []byte("\n"))) })
		kill()
	}
	var next int64
	for text := range bytes.Lines(read(file)) {
		var line struct{ Body []byte }
		must(t, json.Unmarshal(text, &line))
		if !bytes.Equal(line.Body, storetest.Body("orders", 0, next, 200)) {
			t.Fatalf("line %d: %s", next, text)
		}
		next++
	}
}

// post repeats a request until it succeeds, and returns the answer.
func post(t testing.TB, url, body string) string {
	return waitfor.State(t, url, func() (string, bool) {
		status, answer := call(t.Context(), "POST", url, body)
		return answer, status == http.StatusOK
	})
}

func TestReplicatedKeepsAcknowledgedEntriesAcrossAFailOver(t *testing.T) {
	long.Slow(t)
	program := build(t, "replicated")
	acknowledged := map[string]bool{}
	write := func(node string) {
		for range 20 {
			body := fmt.Sprint("entry ", len(acknowledged))
			acknowledged[fmt.Sprintf("%s %q", post(t, node+"/log", body), body)] = true
		}
	}
	a, haA, killA := serve(t, program, "-dir", "a")
	b, haB, _ := serve(t, program, "-dir", "b", "-master", haA)
	write(a)
	stream, err := http.Get("http://" + b + "/log/0") // stays open during the fail-over
	must(t, err)
	defer stream.Body.Close()
	killA()
	post(t, b+"/promote", "")
	serve(t, program, "-dir", "a", "-master", haB)
	write(b)
	waitfor.Return(t, "the acknowledged messages", func() {
		for lines := bufio.NewScanner(stream.Body); len(acknowledged) > 0 && lines.Scan(); {
			delete(acknowledged, lines.Text())
		}
	})
	if len(acknowledged) > 0 {
		t.Errorf("lost: %v", acknowledged)
	}
}

func TestCustomBrokerAppliesItsRules(t *testing.T) {
	long.Slow(t)
	_, address, _ := serve(t, build(t, "custombroker"), "-dir", "store", "-name-service", "127.0.0.1:0")
	conn := brokertest.Dial(t, address)
	fields := brokertest.Send("Orders", 0, "").Fields
	for _, c := range []struct {
		code, wantCode int32
		body, wantBody string
	}{
		{remoting.SendMessageV2, remoting.Success, "{}", ""},
		{remoting.SendMessageV2, remoting.MessageIllegal, "{", ""},
		{remoting.DeleteTopicInBroker, remoting.NoPermission, "", ""},
		{9000, remoting.Success, "", "1"},
	} {
		answer, err := conn.Call(t.Context(), &remoting.Command{Code: c.code, Fields: fields, Body: []byte(c.body)})
		if err != nil || answer.Code != c.wantCode || string(answer.Body) != c.wantBody {
			t.Errorf("%+v: %+v, %v", c, answer, err)
		}
	}
}
