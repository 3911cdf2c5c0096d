package main

import (
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
)

const platform = runtime.GOOS + "/" + runtime.GOARCH

func TestVersionFollowsBuildInformation(t *testing.T) {
	build := func(version, modified string) *debug.BuildInfo {
		info := &debug.BuildInfo{Main: debug.Module{Version: version}}
		if modified != "" {
			info.Settings = []debug.BuildSetting{
				{Key: "vcs.revision", Value: "0a1b2c"},
				{Key: "vcs.modified", Value: modified},
			}
		}
		return info
	}
	for _, row := range []struct {
		info *debug.BuildInfo
		want string
	}{
		{build("v1.2.3", ""), "warmlog v1.2.3"},
		{build("v1.2.3", "false"), "warmlog v1.2.3 (revision 0a1b2c)"},
		{build("(devel)", "true"), "warmlog devel (revision 0a1b2c, modified)"},
		{build("(devel)", ""), "warmlog devel (built without version information)"},
		{build("", ""), "warmlog devel (built without version information)"},
		{nil, "warmlog devel (built without version information)"},
	} {
		want := row.want + " " + runtime.Version() + " " + platform
		if got := versionOf(row.info).String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestVersionFlagPrintsTextOrJSON(t *testing.T) {
	v := lines[versionJSON](t, good(t, "--version", "--json"))[0]
	if v.Version == "" || v.Go != runtime.Version() || v.Platform != platform {
		t.Errorf("%+v", v)
	}
	if text := good(t, "--version"); text != v.String()+"\n" {
		t.Errorf("got %q, want %q", text, v)
	}
}

func TestVersionCommandEqualsTheFlag(t *testing.T) {
	for _, format := range []string{"--json", "--json=false"} {
		if got, want := good(t, "version", format), good(t, "--version", format); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestVersionFlagChangesNoOtherCommandLine(t *testing.T) {
	for _, args := range [][]string{{}, {"--json"}, {"--version=false"}} {
		if out := good(t, args...); !strings.Contains(out, "Demo and Server Commands:") {
			t.Errorf("%q prints no help: %s", args, out)
		}
	}
	for _, args := range [][]string{{"-v"}, {"nonsense"}, {"--version", "nonsense"}, {"inspect", "--version"}} {
		if out, errOut, code := tool(t, args...); code != exitMisuse || out != "" {
			t.Errorf("%q: exit %d, %s%s", args, code, out, errOut)
		}
	}
}
