package main

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// parsed returns the command, flags and remaining arguments that cobra finds in a line.
func parsed(t *testing.T, line string) string {
	t.Helper()
	cmd, args, err := new(app).command().Find(joinDrain(strings.Fields(line)))
	storetest.Must(t, err)
	storetest.Must(t, cmd.ParseFlags(args))
	storetest.Must(t, cmd.ValidateArgs(cmd.Flags().Args()))
	words := []string{cmd.Name()}
	cmd.Flags().Visit(func(f *pflag.Flag) { words = append(words, f.Name+"="+f.Value.String()) })
	return strings.Join(words, " ")
}

func TestArgumentsSetTheDirectoryAndTheDrain(t *testing.T) {
	for line, want := range map[string]string{
		"serve --drain 10s":                  "serve drain=10s",
		"serve --drain 10s /data":            "serve dir=/data drain=10s",
		"serve /data --drain 0":              "serve dir=/data drain=0s",
		"serve --drain /data":                "serve dir=/data drain=35s",
		"serve .":                            "serve dir=.",
		"serve -cbroker.conf --drain --init": "serve config=broker.conf drain=35s init=true",
		"nameservice ./names":                "nameservice dir=./names",
		"arbiter /data":                      "arbiter dir=/data",
		"master /data --ha :1":               "master dir=/data ha=:1",
		"replicate --from h:1 /data":         "replicate dir=/data from=h:1",
		"--topic t cat d":                    "cat topic=t",
		"demo --json failover --phase 1s":    "failover json=true phase=1s",
	} {
		if got := parsed(t, line); got != want {
			t.Errorf("warmlog %s means %q, want %q", line, got, want)
		}
	}
}

func TestDirFlagTakesThePlaceOfTheArgument(t *testing.T) {
	t.Parallel()
	dir, _ := appendToNew(t, "one\n", "--topic", "t")
	for _, line := range []string{
		"cat", "verify", "lags", "find --topic t --time 0", "get --topic t --offset 0", "repair --dry-run",
		"trim --topic t --below 0 --dry-run",
	} {
		out, errOut, code := tool(t, append(strings.Fields(line), "--dir", dir)...)
		if want, _, _ := tool(t, append(strings.Fields(line), dir)...); code != exitGood || out != want {
			t.Errorf("%s: exit %d, %s%s; want %s", line, code, out, errOut, want)
		}
	}
	backup := t.TempDir()
	good(t, "backup", backup, "--dir="+dir)
	wantText(t, good(t, "cat", backup), good(t, "cat", dir))
}

func TestMisuseFailsAndNamesItsCause(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, want := range map[string]string{
		"sevre":                            "did you mean serve?",
		"stauts --broker h:1":              `unknown command "stauts" for "warmlog"; did you mean status?`,
		"--broker h:1 stauts":              "write the command before its flags",
		"-- status":                        `unknown command "status"`,
		"./store":                          `unknown command "./store"`,
		"demo failovr":                     "did you mean failover?",
		"archive dorp a b":                 "did you mean drop?",
		"topics craete t --queues 8":       `unknown command "craete" for "warmlog topics"; did you mean create?`,
		"help sevre":                       "did you mean serve?",
		"help topics craete":               "did you mean create?",
		"completion bsh":                   `unknown command "bsh"`,
		"serve status":                     "give it as --dir",
		"serve conf/broker.conf":           `unexpected argument "conf/broker.conf"`,
		"serve ./a --dir ./b":              `unexpected arguments ["./a"]`,
		"serve ./a 10s":                    `unexpected arguments ["./a" "10s"]`,
		"serve --drain 10":                 `unexpected argument "10"`,
		"serve --drain --retention 1d 12h": `unexpected argument "12h"`,
		"serve --flushed false":            `unexpected argument "false"`,
		"serve --index=off":                `"off" for "--index"`,
		"serve --port 1":                   "unknown flag: --port",
		"serve -dir d":                     "a long name has two dashes",
		"serve -namesrv=h:1":               "HOST:PORT",
		"serve --dir":                      "needs an argument: --dir",
		"cat":                              "received 0\nusage: warmlog cat DIR",
		"cat d --dir d":                    "received 2\nusage: warmlog cat DIR",
		"backup d":                         "usage: warmlog backup DIR COPY",
		"append d --topic t hello":         "usage: warmlog append DIR",
		"cat d --max x --topci t":          `invalid argument "x" for "--max"`,
		"version 2":                        `"2"`,
		"cat d --\x1b[2J":                  `\x1b`,
		"cat d -\x1b[2J":                   `\x1b`,
		"cat d ---\x1b[2J":                 `\x1b`,
		"\x1b[2J":                          `\x1b`,
		"serve -c \x1b[2J":                 `\x1b`,
		"status --password=hush":           "unknown flag: --password",
		"status -password=hush":            "unknown shorthand flag: -p",
		"status -phush":                    "unknown shorthand flag: -p",
		"status ---password=hush":          "bad flag syntax: ---password",
		"users create shop hush":           "usage: warmlog users create USER",
		"s3://key:hush@logs":               "must not be a URL",
		"help s3://key:hush@logs":          "must not be a URL",
		"cluster etcd://key:hush@h:1":      "usage: warmlog cluster --lease",
	} {
		out, errOut, code := tool(t, strings.Fields(line)...)
		isEchoed := strings.Contains(errOut, "hush") || strings.Contains(errOut, "\x1b")
		if code != exitMisuse || out != "" || !strings.Contains(errOut, want) || isEchoed {
			t.Errorf("warmlog %q: exit %d, want %q in: %q, %q", line, code, want, out, errOut)
		}
	}
	if created, err := os.ReadDir("."); err != nil || len(created) > 0 {
		t.Errorf("misuse has created %v: %v", created, err)
	}
}

func TestHelpListsEachCommandUnderATask(t *testing.T) {
	help := good(t, "--help")
	if !strings.HasPrefix(help, "warmlog is a storage engine") {
		t.Errorf("the help begins with %.80q", help)
	}
	_, others, _ := strings.Cut(help, "Additional Commands:\n")
	others, _, _ = strings.Cut(others, "\n\n")
	var names []string
	for line := range strings.Lines(others) {
		names = append(names, strings.Fields(line)[0])
	}
	if got := strings.Join(names, " "); got != "version completion help" {
		t.Errorf("these commands belong to no task: %s", got)
	}
}

func TestHelpIgnoresSurplusWords(t *testing.T) {
	for _, line := range []string{"serve more --help", "serve -h", "-h serve", "--help serve", "help serve"} {
		if out := good(t, strings.Fields(line)...); !strings.Contains(out, "serve runs a broker") {
			t.Errorf("warmlog %s: %s", line, out)
		}
	}
}

func TestServeAcceptsDirectoryAndSeparateValues(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := start(t, "serve", dir, "--drain", "10ms", "--json", "--segment-size", "64k", "--disk-limits", "0",
		"--listen", "127.0.0.1:0", "--ha", "127.0.0.1:0", "--name-service", "127.0.0.1:0")
	if s := lines[servingJSON](t, p.line())[0]; s.Address == "" {
		t.Errorf("%+v", s)
	}
	p.stop()
	good(t, "verify", "--dir", dir)
}
