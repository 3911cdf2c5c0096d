package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog/internal/broker/typed"
)

// No flag for a duration, a size or a list uses a parser of pflag, which knows neither days, units nor semicolons.
func TestFlagsAcceptWhatPeopleType(t *testing.T) {
	for _, cmd := range withSubcommands(new(app).command()) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			kind := f.Value.Type()
			isSize := strings.HasPrefix(kind, "int") &&
				(strings.Contains(f.Usage, "bytes") || strings.Contains(f.Usage, "size"))
			example, needed := map[string]string{
				"duration": "3d", "durationSlice": "1s 1d", "stringSlice": "a:1; b:2;",
			}[kind]
			if isSize {
				example, needed = "1.5 MiB", true
			}
			if _, isTyped := f.Value.(*typed.Flag); needed && (!isTyped || f.Value.Set(example) != nil) {
				t.Errorf("%s --%s does not accept %q", cmd.CommandPath(), f.Name, example)
			}
		})
	}
	if help := good(t, "append", "--help"); !strings.Contains(help, "(default 4MiB)") || strings.Contains(help, "0s)") {
		t.Error(help)
	}
}

func TestListsOfAddressesInFlags(t *testing.T) {
	for _, url := range []string{"etcd://a:1; b:2;", " etcd://a:1/,etcd://b:2/"} {
		f := leaseFlags{url: url}
		if err := f.check(); err != nil || !slices.Equal(f.endpoints, []string{"a:1", "b:2"}) {
			t.Errorf("%q: %q, %v", url, f.endpoints, err)
		}
		f = leaseFlags{url: strings.ReplaceAll(url, etcdScheme, raftScheme)}
		if err := f.check(); err != nil || !slices.Equal(f.voters, []string{"a:1", "b:2"}) {
			t.Errorf("%q: %q, %v", f.url, f.voters, err)
		}
	}
	for _, args := range [][]string{
		{"master", "--ha", "127.0.0.1:0", "--replica", "127.0.0.1:1;127.0.0.1"},
		{"replicate", "--from", "127.0.0.1:1;127.0.0.1:2"},
		{"replicate", "--from", "127.0.0.1:"},
	} {
		_, errOut, code := tool(t, append(args, "--dir", t.TempDir())...)
		if code != exitMisuse || !strings.Contains(errOut, "HOST:PORT") {
			t.Errorf("%q: exit %d, %s", args, code, errOut)
		}
	}
}

func TestFindAcceptsDates(t *testing.T) {
	t.Parallel()
	dir, _ := appendToNew(t, "one\n", "--topic", "t", "--keys", "k")
	for at, want := range map[string]int{
		"2099-01-01T00:00:00Z": 1, "2099-01-01#00:00:00:000": 1, "4070908800": 1, "2001-01-01": 0, "1d ago": 0,
	} {
		out, errOut, code := tool(t, "find", dir, "--topic", "t", "--time", at)
		if code != exitGood || out != fmt.Sprintf("{\"offset\":%d}\n", want) {
			t.Errorf("%s: exit %d, %s%s", at, code, out, errOut)
		}
		if at == "4070908800" && !strings.Contains(errOut, "--time is read as seconds") {
			t.Errorf("%s: the note is %q", at, errOut)
		}
	}
	day := formatTime(lines[messageJSON](t, good(t, "cat", dir))[0].StoreTimestamp)[:len("2006-01-02")] + "Z"
	if out := good(t, "find", dir, "--topic", "t", "--key", "k", "--from", day, "--to", day); out == "" {
		t.Errorf("no message from %s to the same day", day)
	}
}
