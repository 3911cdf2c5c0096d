package pagecache

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/testing/allocs"
)

// eachMethod runs a test with a prober that counts by cachestat, and with one that has only mincore.
func eachMethod(t *testing.T, do func(t *testing.T, p *Prober)) {
	p := NewProber(t.TempDir())
	if !p.Known() {
		t.Skip("needs a file system that reports page residency:", p)
	}
	for name, cachestat := range map[string]bool{"mincore": false, "cachestat": true} {
		t.Run(name, func(t *testing.T) {
			if cachestat && !p.Fast() {
				t.Skip("needs a kernel with cachestat:", p)
			}
			with := NewProber(p.dir)
			with.cachestat.Store(cachestat)
			do(t, with)
		})
	}
}

// newFile creates a file with the given number of pages, none of them resident. The kernel does not read
// ahead in it.
func newFile(t testing.TB, dir string, pages int) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "file"))
	must(t, err)
	t.Cleanup(func() { f.Close() })
	b := make([]byte, int64(pages)*pageSize)
	for i := range b {
		b[i] = byte(i>>12) ^ byte(i*7)
	}
	_, err = f.Write(b)
	must(t, err)
	must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM))
	evict(t, f)
	return f
}

func evict(t testing.TB, f *os.File) {
	t.Helper()
	must(t, Evict(f))
	if slices.Contains(residentPages(t, f), true) {
		t.Skip("needs a file system that can evict pages")
	}
}

// load makes pages resident.
func load(t testing.TB, f *os.File, pages ...int) {
	t.Helper()
	for _, page := range pages {
		// If a page has several blocks, a shorter read may load only some of them.
		if n, err := f.ReadAt(make([]byte, pageSize), int64(page)*pageSize); n == 0 {
			t.Fatal(err)
		}
	}
}

// loadShare evicts a file and makes a random share of its pages resident, in percent.
func loadShare(t testing.TB, f *os.File, pages, share int) {
	t.Helper()
	evict(t, f)
	for page := range pages {
		if rand.IntN(100) < share {
			load(t, f, page)
		}
	}
}

func mapFile(t testing.TB, f *os.File) []byte {
	t.Helper()
	st, err := f.Stat()
	must(t, err)
	b, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Munmap(b)) })
	return b
}

// residentPages calls mincore directly, without the code under test.
func residentPages(t testing.TB, f *os.File) (resident []bool) {
	t.Helper()
	st, err := f.Stat()
	must(t, err)
	b, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	defer unix.Munmap(b)
	vector := make([]byte, (st.Size()+pageSize-1)/pageSize)
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), uintptr(unsafe.Pointer(&vector[0]))); errno != 0 {
		t.Fatal(errno)
	}
	for _, v := range vector {
		resident = append(resident, v&1 != 0)
	}
	return resident
}

// retry returns an error if a scenario fails five times in a row. The kernel can evict pages at any time, but a
// fault of the code repeats.
func retry(scenario func() error) (err error) {
	for range 5 {
		if err = scenario(); err == nil {
			break
		}
	}
	return err
}

func TestResidencyOfRandomPages(t *testing.T) {
	eachMethod(t, func(t *testing.T, p *Prober) {
		const pages = 1500 // more than a vector of mincore holds
		f := newFile(t, t.TempDir(), pages)
		m := mapFile(t, f)
		for _, share := range []int{0, 1, 50, 95, 100} {
			must(t, retry(func() error {
				loadShare(t, f, pages, share)
				resident := residentPages(t, f)
				for i := range 60 {
					mapping := [][]byte{m, nil}[i%2]
					off := rand.Int64N(pages * pageSize)
					n := rand.Int64N([]int64{pages*pageSize - off, min(pages*pageSize-off, 5*pageSize)}[i/2%2]) + 1
					if err := checkRange(p, f, mapping, resident, off, n); err != nil {
						return err
					}
				}
				err := checkRange(p, f, m, resident, 0, pages*pageSize)
				if !slices.Equal(residentPages(t, f), resident) {
					return errors.New("asking has changed which pages are resident")
				}
				return err
			}))
		}
	})
}

func checkRange(p *Prober, f *os.File, mapping []byte, resident []bool, off, n int64) error {
	want := Count{Known: true}
	runs := map[bool][][2]int64{}
	for at := off; at < off+n; {
		page := at / pageSize
		to := min((page+1)*pageSize, off+n)
		want.Pages++
		if resident[page] {
			want.Resident++
		}
		l := runs[resident[page]]
		if last := len(l) - 1; last >= 0 && l[last][1] == at {
			l[last][1] = to
		} else {
			l = append(l, [2]int64{at, to})
		}
		runs[resident[page]] = l
		at = to
	}
	if c := p.Resident(f, mapping, off, n); c != want {
		return fmt.Errorf("%d bytes at %d: %+v, want %+v", n, off, c, want)
	}
	if got, known := p.Runs(f, mapping, off, n); !known || !slices.Equal(got, runs[true]) {
		return fmt.Errorf("%d bytes at %d: runs %v, %v, want %v", n, off, got, known, runs[true])
	}
	if got, known := p.runs(f, mapping, off, n, false); !known || !slices.Equal(got, runs[false]) {
		return fmt.Errorf("%d bytes at %d: absent %v, %v, want %v", n, off, got, known, runs[false])
	}
	return nil
}

// Truncated files and invalid ranges cause no fault, because no page is touched.
func TestResidencyBeyondTheEnd(t *testing.T) {
	eachMethod(t, func(t *testing.T, p *Prober) {
		f := newFile(t, t.TempDir(), 64)
		m := mapFile(t, f)
		must(t, f.Truncate(10*pageSize+1))
		for _, mapping := range [][]byte{nil, m} {
			must(t, retry(func() error {
				load(t, f, 0, 9, 10)
				if c := p.Resident(f, mapping, 5*pageSize, 59*pageSize); c != (Count{59, 2, true}) {
					return fmt.Errorf("%+v", c)
				}
				return nil
			}))
		}
		for _, bad := range []struct {
			mapping []byte
			off, n  int64
		}{{nil, -1, 1}, {nil, 0, -1}, {nil, math.MaxInt64, 1}, {nil, 1, math.MaxInt64}, {m, 64 * pageSize, 1}, {m, 0, 64*pageSize + 1}} {
			_, known := p.Runs(f, bad.mapping, bad.off, bad.n)
			if c := p.Resident(f, bad.mapping, bad.off, bad.n); c.Known || known {
				t.Errorf("%d bytes at %d: %+v", bad.n, bad.off, c)
			}
		}
		if c := p.Resident(f, m, 64*pageSize, 0); !c.All() || c.Pages != 0 {
			t.Errorf("an empty range: %+v", c)
		}
		f.Close()
		if c := p.Resident(f, nil, 0, 1); c.Known {
			t.Errorf("a closed file: %+v", c)
		}
	})
}

func TestEmptyProberKnowsNothing(t *testing.T) {
	f := newFile(t, t.TempDir(), 4)
	for _, p := range []*Prober{new(Prober), NewProber(filepath.Join(t.TempDir(), "missing"))} {
		_, known := p.Runs(f, nil, 0, pageSize)
		if c := p.Resident(f, nil, 0, pageSize); p.Known() || known || c.Known || c.All() || p.String() == "" {
			t.Errorf("%v: %+v", p, c)
		}
		b := make([]byte, pageSize)
		if n, err := p.ReadDropBehind(f, nil, b, 0); n != len(b) || err != nil {
			t.Error(n, err)
		}
	}
}

// On overlayfs, cachestat examines another inode, and finds no pages.
func TestOverlayfsUsesMincore(t *testing.T) {
	lower, upper := t.TempDir(), t.TempDir()
	for _, name := range []string{"upper", "work"} {
		must(t, os.Mkdir(filepath.Join(upper, name), 0o755))
	}
	dir := mount(t, "overlay", "lowerdir="+lower+",upperdir="+filepath.Join(upper, "upper")+",workdir="+filepath.Join(upper, "work"))
	f := newFile(t, dir, 120)
	p := NewProber(f.Name())
	must(t, retry(func() error {
		load(t, f, 5)
		if c := p.Resident(f, nil, 0, 120*pageSize); c != (Count{120, 1, true}) {
			return fmt.Errorf("%v: %+v", p, c)
		}
		return nil
	}))
}

func TestTmpfsIsNotReadDirectly(t *testing.T) {
	p := NewProber(mount(t, "tmpfs", ""))
	if !p.Known() || p.Direct() == nil {
		t.Errorf("%v; direct: %v", p, p.Direct())
	}
}

func mount(t *testing.T, kind, data string) string {
	dir := t.TempDir()
	if err := unix.Mount("none", dir, kind, 0, data); err != nil {
		t.Skip("needs root: cannot mount "+kind+":", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, 0)) })
	return dir
}

// Reads return the file's bytes and leave the page cache as it was, whatever part of the file is resident.
func TestReadsLeavePageCacheAlone(t *testing.T) {
	const pages = 500
	eachMethod(t, func(t *testing.T, p *Prober) {
		f := newFile(t, t.TempDir(), pages)
		content, err := os.ReadFile(f.Name())
		must(t, err)
		readAhead, err := os.Open(f.Name())
		must(t, err)
		defer readAhead.Close()
		reads := map[string]func(b []byte, off int64) (int, error){
			"drop behind": func(b []byte, off int64) (int, error) { return p.ReadDropBehind(readAhead, nil, b, off) },
		}
		if direct, err := p.OpenDirect(f); err == nil {
			defer direct.Close()
			reads["direct"] = func(b []byte, off int64) (int, error) { return p.ReadDirect(f, direct, nil, b, off) }
		}
		must(t, os.Remove(f.Name())) // deleted files can still be read
		for name, read := range reads {
			for _, share := range []int{0, 10, 90, 100} {
				if err := retry(func() error { return readRandomly(t, f, read, content, share) }); err != nil {
					t.Errorf("%s, %d %% resident: %v", name, share, err)
				}
			}
		}
	})
}

// readRandomly makes a share of the file resident, in percent, and reads random ranges. It returns which page
// the reads have loaded or evicted.
func readRandomly(t *testing.T, f *os.File, read func(b []byte, off int64) (int, error), content []byte, share int) error {
	t.Helper()
	size := int64(len(content))
	buffer := Aligned(len(content))
	loadShare(t, f, int(size/pageSize), share)
	before := residentPages(t, f)
	for i := range 40 {
		off := rand.Int64N(size)
		b := buffer[rand.IntN(DirectAlign):]
		if i%2 == 0 {
			off, b = off/DirectAlign*DirectAlign, buffer
		}
		b = b[:min(rand.Int64N(size-off)+1, int64(len(b)))]
		if n, err := read(b, off); n != len(b) || err != nil || !bytes.Equal(b, content[off:off+int64(n)]) {
			t.Fatalf("%d bytes at %d: %d, %v", len(b), off, n, err)
		}
	}
	for page, resident := range residentPages(t, f) {
		if resident != before[page] {
			return fmt.Errorf("page %d: resident before the reads: %v, after them: %v", page, before[page], resident)
		}
	}
	return nil
}

func TestReadsAtTheEndOfTheFile(t *testing.T) {
	p := NewProber(t.TempDir())
	f := newFile(t, t.TempDir(), 4)
	const size = 3*DirectAlign + 100
	must(t, f.Truncate(size))
	evict(t, f)
	reads := []func(b []byte, off int64) (int, error){p.DropBehind(f).ReadAt}
	if direct, err := p.OpenDirect(f); err == nil {
		defer direct.Close()
		reads = append(reads, func(b []byte, off int64) (int, error) { return p.ReadDirect(f, direct, nil, b, off) })
	}
	for i, read := range reads {
		for _, b := range [][]byte{Aligned(4 * DirectAlign), Aligned(5 * DirectAlign)[1 : 1+4*DirectAlign]} {
			for off, want := range map[int64]int{DirectAlign: size - DirectAlign, DirectAlign + 1: size - DirectAlign - 1, size: 0, 10 * DirectAlign: 0} {
				if n, err := read(b, off); n != want || !errors.Is(err, io.EOF) {
					t.Errorf("%d: at %d: %d, %v", i, off, n, err)
				}
			}
			if n, err := read(b[:100], 3*DirectAlign); n != 100 || err != nil {
				t.Errorf("%d: the last bytes: %d, %v", i, n, err)
			}
		}
	}
}

func TestResidencyAllocatesNothing(t *testing.T) {
	eachMethod(t, func(t *testing.T, p *Prober) {
		f := newFile(t, t.TempDir(), 16)
		m := mapFile(t, f)
		if n := allocs.PerCall(t, func() { p.Resident(f, m, 0, 16*pageSize) }).Objects; n != 0 {
			t.Errorf("%v allocations", n)
		}
	})
}

// cachestat counts a page from the moment at which its read begins.
func TestPagesBeingReadAreNotResident(t *testing.T) {
	eachMethod(t, func(t *testing.T, p *Prober) {
		const pages = 1024
		f := newFile(t, t.TempDir(), pages)
		must(t, retry(func() error {
			for range 20 {
				evict(t, f)
				Prefetch(f, 0, pages*pageSize)
				early := p.Resident(f, nil, 0, pages*pageSize).All() && slices.Contains(residentPages(t, f), false)
				_, err := f.ReadAt(make([]byte, pages*pageSize), 0) // waits for the disk
				must(t, err)
				if early {
					return errors.New("pages count as resident before the disk has delivered them")
				}
			}
			return nil
		}))
	})
}

// A mapping has zeros after the end of its file, and faults in the next page.
func TestResidentReadsStopAtTheEndOfTheFile(t *testing.T) {
	eachMethod(t, func(t *testing.T, p *Prober) {
		f := newFile(t, t.TempDir(), 4)
		must(t, f.Truncate(pageSize+100))
		load(t, f, 0, 1)
		for _, size := range []int64{101, 3 * pageSize} {
			if n, err := p.ReadDropBehind(f, nil, make([]byte, size), pageSize); n != 100 || err != io.EOF {
				t.Errorf("%d bytes: %d, %v", size, n, err)
			}
		}
	})
}
