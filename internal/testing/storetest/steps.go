package storetest

import (
	"os"
	"regexp"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/pagecache"
)

// Must ends a test at an error. T is a [testing.TB] or the equivalent of package rapid.
func Must(t interface {
	Helper()
	Fatal(...any)
}, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// Await waits until a condition is true, up to [waitfor.Limit]. Package waitfor has the forms that report a state.
func Await(t testing.TB, what string, condition func() bool) {
	t.Helper()
	waitfor.True(t, what, condition)
}

// Each runs a test for each row of a table, in parallel.
func Each[V any](t *testing.T, rows map[string]V, test func(t *testing.T, row V)) {
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, row)
		})
	}
}

var skipMessage = regexp.MustCompile(`\.go:\d+: ((?:needs|skipped by) .*)`)

// SkipLikeChild skips a test for the reason in the output of a child process, which ran with -test.v. If the child was
// not skipped, the test fails.
func SkipLikeChild(t testing.TB, output []byte) {
	t.Helper()
	found := skipMessage.FindSubmatch(output)
	if found == nil {
		t.Fatalf("the child has no result, and was not skipped: %s", output)
	}
	t.Skipf("%s", found[1])
}

var prober = sync.OnceValue(func() *pagecache.Prober { return pagecache.NewProber(os.TempDir()) })

// Prober returns a prober of page residency. If the kernel does not report it, the test is skipped.
func Prober(t testing.TB) *pagecache.Prober {
	t.Helper()
	p := prober()
	if !p.Known() {
		t.Skip("needs a file system that reports page residency:", p)
	}
	return p
}

// Evict writes a file to disk and removes it from the page cache. If pages stay, the test is skipped.
func Evict(t testing.TB, f *os.File) {
	t.Helper()
	st, err := f.Stat()
	Must(t, err)
	Must(t, pagecache.Evict(f))
	if c := Prober(t).Resident(f, nil, 0, st.Size()); c.Resident > 0 {
		t.Skipf("needs a file system that can evict pages: %s keeps %d of %d", f.Name(), c.Resident, c.Pages)
	}
}
