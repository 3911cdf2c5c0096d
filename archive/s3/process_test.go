package s3

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// printArguments is a script whose secret key shows its arguments, each in brackets.
const printArguments = `key=$(printf '[%s]' "$@" | sed 's/["\\]/\\&/g')
printf '{"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "%s", "SessionToken": "t",
	"Expiration": "2999-01-01T00:00:00Z"}' "$key"`

func script(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o700))
	return path
}

func useProcess(t *testing.T, command string) {
	t.Setenv("AWS_CONFIG_FILE", file(t, "[default]\ncredential_process = "+command+"\n"))
}

func namedPipe(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "pipe")
	must(t, syscall.Mkfifo(path, 0o600))
	return path
}

// watchPipe returns a named pipe, and reports when a process has opened it and when all processes have closed it.
// Unlike a process ID, that also shows the end of an orphan that is never reaped.
func watchPipe(t *testing.T) (path string, opened, closed <-chan error) {
	path = namedPipe(t)
	open, end := make(chan error, 1), make(chan error, 1)
	go func() {
		pipe, err := os.Open(path)
		open <- err
		if err == nil {
			defer pipe.Close()
			_, err = io.Copy(io.Discard, pipe)
		}
		end <- err
	}()
	return path, open, end
}

func TestQuotesKeepAPathOrAnArgumentTogether(t *testing.T) {
	expand := strings.NewReplacer(
		"PLAIN", script(t, "tool", printArguments), "SPACED", script(t, "my tool", printArguments),
		"MARKED", script(t, "tool #1", printArguments),
	).Replace
	for command, want := range map[string]string{
		`PLAIN`:                             "[]",
		`"PLAIN"`:                           "[]",
		`"SPACED"`:                          "[]",
		`"SPACED" # comment`:                "[]",
		`"MARKED"`:                          "[]",
		`"SPACED" a "b  c"`:                 "[a][b  c]",
		`PLAIN --a="b c" "d e"="f g" "" h=`: "[--a=b c][d e=f g][][h=]",
		`PLAIN 'a "b' "c \"d\" \\ \e"`:      `[a "b][c "d" \ \e]`,
		`PLAIN "a;b" "c #d" ; "comment`:     "[a;b][c #d]",
	} {
		useProcess(t, expand(command))
		keys, err := findKeys(Options{}, defaultTimeouts)
		if err != nil || keys.SecretAccessKey != want || keys.Expiration.Year() != 2999 {
			t.Errorf("%s: got %+v, %v, want the arguments %s", command, keys, err, want)
		}
	}
}

func TestFailuresOfAProcessQuoteNeitherCommandNorOutput(t *testing.T) {
	run := func(text string) string { return script(t, "HIDDEN", text) + " HIDDEN" }
	for command, want := range map[string]string{
		"HIDDEN":                               "cannot be started: executable file not found",
		filepath.Join(t.TempDir(), "HIDDEN"):   "cannot be started: no such file",
		file(t, "") + " HIDDEN":                "cannot be started: permission denied",
		`"" HIDDEN`:                            "cannot be started",
		run("echo $1; echo $1 >&2; exit 3"):    "exit status 3",
		run(printArguments + "; exit 3"):       "exit status 3",
		run("echo $1"):                         "must print",
		run("echo {}"):                         "must print",
		run(`echo '{"Expiration": "HIDDEN"}'`): "must print",
		run("exec yes $1"):                     "more than 1 MiB",
	} {
		useProcess(t, command)
		_, err := findKeys(Options{}, defaultTimeouts)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("%s: got %v, want %s", command, err, want)
		}
		wantHarmless(t, err.Error())
	}
}

func TestARenewalFollowsAProcessThatHangs(t *testing.T) {
	limits := defaultTimeouts
	limits.process = 20 * time.Millisecond
	k := newKeyring(Options{})
	k.find = func() (credentials.Value, error) { return findKeys(Options{}, limits) }
	useProcess(t, "sleep 600")
	var err error
	waitfor.Return(t, "the renewal", func() { err = k.prepare(t.Context()) })
	if err == nil || !strings.Contains(err.Error(), "credential_process has not finished within 20ms") {
		t.Fatalf("the renewal returned %v", err)
	}
	limits = defaultTimeouts
	useProcess(t, script(t, "tool", printArguments))
	waitfor.Call(t, "the next renewal", k.prepare)
}

// The script is cancelled once its child has opened a pipe. Afterwards no process may have that open.
func TestAProcessIsKilledWithItsChildren(t *testing.T) {
	pipe, opened, closed := watchPipe(t)
	command := []string{script(t, "tool", `(sleep 600 &) 3>"$1"; exec sleep 600`), pipe}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		_, err := runProcess(ctx, command, true, time.Hour)
		result <- err
	}()
	must(t, waitfor.Receive(t, "the start of the child", opened))
	cancel()
	if err := waitfor.Receive(t, "the end of the process", result); !errors.Is(err, context.Canceled) {
		t.Errorf("the run returned %v", err)
	}
	must(t, waitfor.Receive(t, "the end of the child", closed))
}

func TestAChildThatKeepsTheOutputOpenIsKilled(t *testing.T) {
	for status, succeeds := range map[string]bool{"0": true, "1": false} {
		pipe, _, closed := watchPipe(t)
		command := []string{script(t, "tool", `exec 3>"$1"; sleep 600 & exit $2`), pipe, status}
		waitfor.Return(t, "the run", func() {
			if _, err := runProcess(t.Context(), command, true, 20*time.Millisecond); (err == nil) != succeeds {
				t.Errorf("status %s: the run returned %v", status, err)
			}
		})
		must(t, waitfor.Receive(t, "the end of the child", closed))
	}
}

func TestAnAgentOutlivesTheProcessThatStartedIt(t *testing.T) {
	// The agent waits for the first pipe, and then opens the second one.
	resume := namedPipe(t)
	pipe, _, closed := watchPipe(t)
	command := []string{script(t, "tool", `(cat "$1"; : >"$2") >/dev/null &`), resume, pipe}
	_, err := runProcess(t.Context(), command, true, time.Hour)
	must(t, err)
	waitfor.Return(t, "the agent", func() { err = os.WriteFile(resume, nil, 0o600) })
	must(t, err)
	must(t, waitfor.Receive(t, "the end of the agent", closed))
}
