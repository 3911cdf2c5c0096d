package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestMain(m *testing.M) {
	if os.Getenv("QUEUE_SERVER") != "" {
		main()
	}
	m.Run()
}

func TestAtMost60Lines(t *testing.T) {
	if n := bytes.Count(must(os.ReadFile("main.go")), []byte("\n")); n > 60 {
		t.Errorf("main.go has %d lines", n)
	}
}

// Kills during requests lose no accepted job, and repeat no acknowledged one.
func TestKill(t *testing.T) {
	dir, random := t.TempDir(), storetest.Chance(t)
	open, acked := map[string]bool{}, map[string]bool{}
	for round := range 6 {
		server := exec.CommandContext(t.Context(), os.Args[0], "-dir", dir, "-listen", "127.0.0.1:0", "-ack-wait", "100ms")
		server.Env = append(os.Environ(), "QUEUE_SERVER=1")
		output := bufio.NewReader(must(server.StderrPipe()))
		storetest.Must(t, server.Start())
		var line string
		waitfor.Return(t, "the address of the server", func() { line, _ = output.ReadString('\n') })
		_, address, alive := strings.Cut(strings.TrimSpace(line), "listening on ")
		if !alive {
			t.Fatal(line)
		}
		call := func(method, path, body string) (answer, location string) {
			r, err := http.DefaultClient.Do(must(http.NewRequest(method, "http://"+address+path, strings.NewReader(body))))
			if alive = err == nil; !alive {
				return "", ""
			}
			defer r.Body.Close()
			text, err := io.ReadAll(r.Body)
			if alive = err == nil; r.StatusCode != http.StatusOK {
				t.Fatalf("%s %s: %s", method, path, text)
			}
			return string(text), r.Header.Get("Location")
		}
		work := func(ack bool) {
			job, lease := call("POST", "/leases", "")
			if alive && acked[job] {
				t.Fatalf("acknowledged job %s is repeated", job)
			}
			if alive && ack {
				call("DELETE", lease, "")
				delete(open, job) // without an answer, both outcomes are right
				acked[job] = alive
			}
		}
		for i, last := 0, 5+random.IntN(20); round < 5 && alive; i++ {
			job := fmt.Sprint(round, "-", i)
			if call("POST", "/jobs", job); alive {
				if open[job] = true; i == last {
					go server.Process.Kill()
				}
				work(i%3 > 0)
			}
		}
		waitfor.Spin(t, "the open jobs", func() (map[string]bool, bool) {
			if alive && len(open) > 0 {
				work(true)
			}
			return open, !alive || len(open) == 0
		})
		_ = server.Process.Kill()
		_ = server.Wait()
	}
	if len(open) > 0 {
		t.Error("lost jobs:", open)
	}
}
