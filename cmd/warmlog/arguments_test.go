package main

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// meaning returns the command, flags and arguments that cobra finds in a line.
func meaning(t *testing.T, line string) string {
	t.Helper()
	root := new(app).command()
	_, args, err := normalize(root, strings.Fields(line))
	if err != nil {
		return err.Error()
	}
	cmd, args, err := root.Find(args)
	storetest.Must(t, err)
	storetest.Must(t, cmd.ParseFlags(args))
	storetest.Must(t, cmd.ValidateArgs(cmd.Flags().Args()))
	words := []string{cmd.Name()}
	cmd.Flags().Visit(func(f *pflag.Flag) { words = append(words, f.Name+"="+f.Value.String()) })
	return strings.Join(append(words, cmd.Flags().Args()...), " ")
}

func TestCommandLinesAreReadAsPeopleMeanThem(t *testing.T) {
	for line, want := range map[string]string{
		"serve --drain 10s":                    "serve drain=10s",
		"serve --drain 10s /data":              "serve dir=/data drain=10s",
		"serve --drain /data":                  "serve dir=/data drain=35s",
		"serve --drain -1s":                    "serve drain=-1s",
		"serve .":                              "serve dir=.",
		"serve --index false --flushed yes":    "serve flushed=true index=false",
		"serve --index=off":                    "serve index=false",
		"serve -dir d -cluster c -config=f":    "serve cluster=c config=f dir=d",
		"nameservice ./names":                  "nameservice dir=./names",
		"master /data --ha :1":                 "master dir=/data ha=:1",
		"replicate --from h:1 /data":           "replicate dir=/data from=h:1",
		"cat --dir d --text true":              "cat text=true d",
		"cat --text False d":                   "cat text=false d",
		"backup copy --dir=d":                  "backup d copy",
		"--json true inspect d":                "inspect json=true d",
		"--text cat d":                         "cat text=true d",
		"-version":                             "warmlog version=true",
		"cat --text true":                      "cat text=true true",
		"diff --text 0 1":                      "diff text=true 0 1",
		"cat --topic --text d":                 "cat topic=--text d",
		"cat --topic= -- --text":               "cat topic= --text",
		"cat --topic on cat":                   "cat topic=on cat",
		"--topic t cat d":                      "cat topic=t d",
		"serve -cbroker.conf --drain --init":   "serve config=broker.conf drain=35s init=true",
		"serve -c=a=b":                         "serve config=a=b",
		"demo --json failover --phase 1s":      "failover json=true phase=1s",
		"append d --tags=a=b --keys -1 --json": "append json=true keys=-1 tags=a=b d",
	} {
		if got := meaning(t, line); got != want {
			t.Errorf("warmlog %s means %q, want %q", line, got, want)
		}
	}
}

func TestMisuseNamesTheRightSpelling(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, want := range map[string]string{
		"sevre":                          "did you mean 'warmlog serve'?",
		"tail d":                         "did you mean 'warmlog cat'?",
		"failover":                       "did you mean 'warmlog demo failover'?",
		"demo failovr":                   "did you mean 'warmlog demo failover'?",
		"./store":                        "'warmlog inspect ./store'",
		"-v":                             "did you mean --version?",
		"demo ./d":                       "write --dir ./d",
		"serve status":                   "write --dir status",
		"serve help":                     "did you mean --help?",
		"serve conf/broker.conf":         "write --config conf/broker.conf",
		"serve :10911":                   "write --listen :10911",
		"serve ./a --dir ./b":            `unexpected argument "./a"`,
		"serve --drain 10":               `"--drain"`,
		"serve --flushed ture":           "did you mean true or false?",
		"serve --retention 3 d":          "did you mean --retention 3d?",
		"serve --port 1":                 "did you mean --listen?",
		"serve --brokerName=b":           "did you mean --broker-name?",
		"serve --no-index":               "did you mean --index=false?",
		"serve -conf f":                  "did you mean --config?",
		"serve --dir":                    "--dir needs a value",
		"replicate h:1 ./d":              "write --from h:1",
		"cluster etcd://h:1":             "write --lease etcd://h:1",
		"cat":                            "missing DIR\nusage: warmlog cat DIR",
		"backup d":                       "missing COPY",
		"cat d orders":                   "write --topic orders",
		"cat d --topci t":                "did you mean --topic?",
		"cat d -q 1":                     "did you mean --queue?",
		"cat d --key k":                  "it belongs to 'warmlog find'",
		"cat --store d":                  "usage: warmlog cat DIR",
		"append d --topic t hello":       "standard input",
		"find d --topic t --time 2h ago": "--time, put the whole value in quotes",
		"version 2":                      `unexpected argument "2"`,
		"cat d --\x1b[2J":                `\x1b`,
	} {
		out, errOut, code := tool(t, strings.Fields(line)...)
		if code != exitMisuse || out != "" || !strings.Contains(errOut, want) {
			t.Errorf("warmlog %s: exit %d, want %q in: %s%s", line, code, want, out, errOut)
		}
	}
	if created, err := os.ReadDir("."); err != nil || len(created) > 0 {
		t.Errorf("misuse has created %v: %v", created, err)
	}
}

func TestFirstMistakeOfALineIsReported(t *testing.T) {
	for line, want := range map[string]string{
		"stauts --broker h:1":               `unknown command "stauts"; did you mean 'warmlog status'?`,
		"giveup n --broker=h:1 --force":     `unknown command "giveup"; did you mean 'warmlog give-up'`,
		"--broker h:1 stauts":               `unknown command "stauts"`,
		"--json --text --topic=t ct d":      `unknown command "ct"`,
		"--borker h:1 stauts":               "unknown flag --borker\n",
		"--broker h:1":                      "'warmlog send', 'warmlog topics' and 21 more\n",
		"topics craete t --queues 8":        `unknown command "craete"; did you mean 'warmlog topics create'?`,
		"cat d orders --mxa 1":              `unexpected argument "orders"`,
		"cat d --mxa 1 orders":              "unknown flag --mxa",
		"cat d --max x --topci t":           `invalid argument "x" for "--max"`,
		"cat --max x --text=yes d orders":   `invalid argument "x" for "--max"`,
		"cat --text=yes d orders --max x":   `unexpected argument "orders"`,
		"cat --max x":                       `invalid argument "x" for "--max"`,
		"serve --drain=10 --retention 3 d":  `"--drain"`,
		"serve --drain=10s --retention 3 d": "did you mean --retention 3d?",
	} {
		if _, errOut, code := tool(t, strings.Fields(line)...); code != exitMisuse || !strings.Contains(errOut, want) {
			t.Errorf("warmlog %s: exit %d, want %q in: %s", line, code, want, errOut)
		}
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
	for _, line := range []string{"serve more --help", "serve -help", "-h serve", "help serve"} {
		if out := good(t, strings.Fields(line)...); !strings.Contains(out, "serve runs a broker") {
			t.Errorf("warmlog %s: %s", line, out)
		}
	}
}

func TestServeAcceptsDirectoryAndSeparateValues(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := start(t, "serve", dir, "--drain", "10ms", "--json", "true", "-segment-size", "64k", "--disk-limits", "0",
		"--listen", "127.0.0.1:0", "--ha", "127.0.0.1:0", "--name-service", "127.0.0.1:0")
	if s := lines[servingJSON](t, p.line())[0]; s.Address == "" {
		t.Errorf("%+v", s)
	}
	p.stop()
	good(t, "verify", "--dir", dir)
}
