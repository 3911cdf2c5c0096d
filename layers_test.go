package warmlog_test

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/warmlog/warmlog"

// architecture lists the packages of the table in ARCHITECTURE.md, the highest first. "dir/..." stands for a directory
// with all its packages.
type architecture []string

func readArchitecture(t *testing.T) (order architecture) {
	text, err := os.ReadFile("ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## Packages\n")
	section, _, _ = strings.Cut(section, "\n## ")
	quoted := regexp.MustCompile("`([^`]+)`")
	for row := range strings.Lines(section) {
		if cells := strings.Split(row, "|"); len(cells) > 2 {
			for _, match := range quoted.FindAllStringSubmatch(cells[2], -1) {
				order = append(order, match[1])
			}
		}
	}
	return order
}

// rank returns the position of a package of this module in the table, or -1.
func (a architecture) rank(name string) int {
	return slices.IndexFunc(a, func(entry string) bool {
		dir, isTree := strings.CutSuffix(entry, "/...")
		return name == dir || isTree && strings.HasPrefix(name, dir+"/")
	})
}

// shortName returns the name of a package in the table. ok is false for a package of another module.
func shortName(path string) (name string, ok bool) {
	if path == module {
		return "warmlog", true
	}
	return strings.CutPrefix(path, module+"/")
}

// listImports returns the import paths of each package of this module, by its short name.
func listImports(t *testing.T) map[string][]string {
	goTool, err := exec.LookPath("go")
	if err != nil {
		t.Skip("needs go in PATH")
	}
	out, err := exec.Command(goTool, "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./...").Output()
	if err != nil {
		t.Fatal(err)
	}
	imports := map[string][]string{}
	for line := range strings.Lines(string(out)) {
		paths := strings.Fields(line)
		name, _ := shortName(paths[0])
		imports[name] = paths[1:]
	}
	return imports
}

func TestPackagesImportLowerLayersOnly(t *testing.T) {
	order := readArchitecture(t)
	imports := listImports(t)
	for _, entry := range order {
		if _, exists := imports[entry]; !exists && !strings.HasSuffix(entry, "/...") {
			t.Errorf("ARCHITECTURE.md names %s, which is no package", entry)
		}
	}
	edges := 0
	for from, paths := range imports {
		if order.rank(from) < 0 {
			t.Errorf("the table in ARCHITECTURE.md lacks %s", from)
		}
		for _, path := range paths {
			to, ours := shortName(path)
			if !ours {
				continue
			}
			edges++
			if order.rank(to) <= order.rank(from) {
				t.Errorf("%s imports %s, which ARCHITECTURE.md does not name after it", from, to)
			}
		}
	}
	if edges < 20 {
		t.Errorf("only %d imports seen", edges)
	}
}

func TestEngineNeedsNeitherEtcdNorPrometheus(t *testing.T) {
	order := readArchitecture(t)
	for from, paths := range listImports(t) {
		for _, to := range paths {
			if strings.HasPrefix(to, "go.etcd.io/") && from != "replication/etcdlease" {
				t.Errorf("%s imports %s: only etcdlease may", from, to)
			}
			if strings.HasPrefix(to, "github.com/prometheus/") && order.rank(from) > order.rank("metrics") {
				t.Errorf("%s imports %s: no package after metrics may", from, to)
			}
		}
	}
}
