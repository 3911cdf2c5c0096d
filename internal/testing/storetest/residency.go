package storetest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/pagecache"
)

// Residency has the resident parts of each file of log, queues and index that has any, by path.
type Residency map[string][][2]int64

// eachBulkFile calls do for the files of the log, the queues and the index of a store. They may disappear meanwhile.
func eachBulkFile(dir string, do func(f *os.File, size int64)) {
	for _, pattern := range []string{"commitlog/*", "consumequeue/*/*/*", "index/*"} {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern))
		for _, path := range paths {
			if f, err := os.Open(path); err == nil {
				if info, err := f.Stat(); err == nil {
					do(f, info.Size())
				}
				_ = f.Close()
			}
		}
	}
}

// EvictStore calls [Evict] for the files of the log, the queues and the index.
func EvictStore(t testing.TB, dir string) {
	t.Helper()
	eachBulkFile(dir, func(f *os.File, _ int64) { Evict(t, f) })
}

// LoadEvery makes one page in every n bytes of these files resident, within their first bytes up to a limit.
func LoadEvery(t testing.TB, dir string, n, limit int64) {
	t.Helper()
	eachBulkFile(dir, func(f *os.File, size int64) {
		for at := int64(0); at < min(size, limit); at += n {
			pagecache.Prefetch(f, at, 1) // otherwise the kernel reads ahead
			_, err := f.ReadAt(make([]byte, 1), at)
			Must(t, err)
		}
	})
}

// ResidencyOf returns the residency of stores. A directory can be a pattern.
func ResidencyOf(t testing.TB, dirs ...string) Residency {
	t.Helper()
	p, r := Prober(t), Residency{}
	for _, dir := range dirs {
		eachBulkFile(dir, func(f *os.File, size int64) {
			if runs, _ := p.Runs(f, nil, 0, size); len(runs) > 0 {
				r[f.Name()] = runs
			}
		})
	}
	return r
}

// Bytes returns the number of resident bytes.
func (r Residency) Bytes() (n int64) {
	for _, runs := range r {
		for _, run := range runs {
			n += run[1] - run[0]
		}
	}
	return n
}

// Compare returns an error that names the first file whose residency differs from an earlier one.
func (r Residency) Compare(before Residency) error {
	for _, path := range slices.Concat(slices.Sorted(maps.Keys(r)), slices.Sorted(maps.Keys(before))) {
		if !slices.Equal(r[path], before[path]) {
			return fmt.Errorf("%s: resident are %v, were %v; in all %d bytes, were %d",
				path, r[path], before[path], r.Bytes(), before.Bytes())
		}
	}
	return nil
}

// PeakResidency returns the most bytes of stores that it has seen resident while a function ran.
func PeakResidency(t testing.TB, dirs []string, do func()) (peak int64) {
	t.Helper()
	Prober(t) // it may skip the test, which only this goroutine can do
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			peak = max(peak, ResidencyOf(t, dirs...).Bytes())
			select {
			case <-stop:
				return
			case <-time.After(2 * time.Millisecond):
			}
		}
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	do()
	return
}
