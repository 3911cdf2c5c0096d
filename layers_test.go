package warmlog_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// storeParts are the packages that own the state of a Store, and the helper of their tests.
var storeParts = []string{
	"internal/health",
	"internal/segments",
	"internal/dispatch",
	"internal/checkpoint",
	"internal/recovery",
	"internal/retention",
	"internal/enginetest",
}

// layerOf returns the layer of a package in ARCHITECTURE.md, 0 for one of another module.
func layerOf(path string) int {
	name, ours := strings.CutPrefix(path, "github.com/warmlog/warmlog")
	if !ours {
		return 0
	}
	if name == "/internal/storetest" || name == "/internal/fixtures" || name == "/internal/backlog" {
		return 5 // for tests
	}
	if name == "/internal/offsets" || name == "/internal/router" || name == "/internal/nodehook" {
		return 5
	}
	name = strings.TrimPrefix(name, "/")
	if name == "internal/keyindex" {
		return 2
	}
	if name == "internal/readahead" {
		return 3
	}
	if slices.Contains(storeParts, name) {
		return 4
	}
	switch first, _, _ := strings.Cut(name, "/"); first {
	case "":
		return 4
	case "message", "pagecache", "internal":
		return 1
	case "commitlog", "consumequeue":
		return 2
	case "getmessage", "progress":
		return 3
	default:
		return 5 // replication, cmd, broker, bench, fuzz, tests
	}
}

func TestPackagesImportLowerLayersOnly(t *testing.T) {
	goTool, err := exec.LookPath("go")
	if err != nil {
		t.Skip("needs go in PATH")
	}
	out, err := exec.Command(goTool, "list", "-f", `{{$p := .ImportPath}}{{range .Imports}}{{$p}} {{.}}{{"\n"}}{{end}}`, "./...").Output()
	if err != nil {
		t.Fatal(err)
	}
	edges := 0
	for line := range strings.Lines(string(out)) {
		from, to, ok := strings.Cut(strings.TrimSpace(line), " ")
		if strings.HasPrefix(to, "go.etcd.io/") && !strings.HasSuffix(from, "/etcdlease") {
			t.Errorf("%s imports %s: only etcdlease may, so that the engine does not need etcd's modules", from, to)
		}
		if strings.HasPrefix(to, "github.com/prometheus/") && layerOf(from) < 5 {
			t.Errorf("%s imports %s: the engine must not need the modules of Prometheus", from, to)
		}
		if !ok || layerOf(to) == 0 {
			continue
		}
		if edges++; layerOf(from) < layerOf(to) {
			t.Errorf("%s imports %s from a higher layer", from, to)
		}
	}
	if edges < 20 {
		t.Errorf("only %d imports seen", edges)
	}
}
