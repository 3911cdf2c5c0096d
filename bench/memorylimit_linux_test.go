package bench

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/memgroup"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// limitedEnv is set in a child process of withMemory.
const limitedEnv = "WARMLOG_BENCH_LIMITED"

// withMemory runs the body of a benchmark in a child process with a memory limit, and reports the child's figures.
// With a limit of 0 it runs in this process.
func withMemory(b *testing.B, limit int64, body func()) {
	if limit == 0 || os.Getenv(limitedEnv) != "" {
		body()
		return
	}
	group, err := memgroup.New(limit)
	if err != nil {
		b.Skip("needs root and cgroups:", err)
	}
	defer func() { check(b, group.Remove()) }()
	pattern := exactPattern(b.Name())
	child := exec.Command(os.Args[0], "-test.run=^$", "-test.bench="+pattern, "-test.benchtime=1x", "-test.v",
		fmt.Sprint("-test.short=", testing.Short()))
	child.Env = append(os.Environ(), group.Env(), limitedEnv+"=1", "TMPDIR="+b.TempDir())
	out, err := child.CombinedOutput()
	if err != nil {
		b.Fatalf("%v\n%s", err, out)
	}
	result := regexp.MustCompile(`(?m)^Benchmark\S+ *\t +1\t(.*)$`).FindSubmatch(out)
	if result == nil {
		storetest.SkipLikeChild(b, out)
	}
	b.ReportMetric(0, "ns/op")
	for fields := strings.Fields(string(result[1])); len(fields) >= 2; fields = fields[2:] {
		value, err := strconv.ParseFloat(fields[0], 64)
		check(b, err)
		b.ReportMetric(value, fields[1])
	}
}
