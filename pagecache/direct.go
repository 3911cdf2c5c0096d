package pagecache

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

const (
	// DirectAlign is the alignment of direct reads, in bytes: offset, length and buffer should be multiples
	// of it.
	DirectAlign = 4 << 10
	// Sector is a smaller alignment, which most devices accept. It reads fewer bytes than asked for by
	// [DirectAlign]. On other devices, and on btrfs, the bytes are copied through an aligned buffer.
	Sector = 512
)

// Direct returns the reason why files cannot be read with direct I/O (O_DIRECT), or nil.
func (p *Prober) Direct() error {
	if !p.known || p.direct == nil {
		return errUntested
	}
	return p.direct()
}

// OpenDirect opens a second descriptor of a file, for [Prober.ReadDirect].
func (p *Prober) OpenDirect(f *os.File) (*os.File, error) {
	if err := p.Direct(); err != nil {
		return nil, err
	}
	return openDirect(f)
}

// ReadDirect is like [Prober.ReadDropBehind] for a file that is complete and synced. Unless the range is resident, it
// is read past the page cache through direct, a descriptor of [Prober.OpenDirect]. This saves the allocation of pages,
// which takes longer than the read itself on a fast device. Reads that are not aligned to [Sector] are copied.
func (p *Prober) ReadDirect(f, direct *os.File, mapping, b []byte, off int64) (int, error) {
	if p.Cached(f, mapping, off, int64(len(b))).All() {
		return p.ReadDropBehind(f, mapping, b, off)
	}
	n, err := p.readDirect(direct, b, off)
	if err != nil && err != io.EOF {
		return p.ReadDropBehind(f, mapping, b, off)
	}
	return n, err
}

// bounceBuffers are for direct reads that are not aligned.
var bounceBuffers = sync.Pool{New: func() any { return new(Aligned(512 << 10)) }}

// Alignment returns the alignment with which a direct read needs no copy, once [Prober.Direct] has succeeded.
func (p *Prober) Alignment() int {
	if p.wholeBlocks.Load() {
		return DirectAlign
	}
	return Sector
}

func (p *Prober) readDirect(f *os.File, b []byte, off int64) (n int, err error) {
	if (address(b)|int(off)|len(b))%p.Alignment() == 0 {
		if n, err = p.readBlocks(f, b, off); !errors.Is(err, syscall.EINVAL) {
			return n, err
		}
		n = 0 // the device has larger sectors
	}
	buffer := bounceBuffers.Get().(*[]byte)
	defer bounceBuffers.Put(buffer)
	bounce := *buffer
	for n < len(b) {
		at := off + int64(n)
		lead := int(at % DirectAlign)
		want := min(len(bounce), (lead+len(b)-n+DirectAlign-1)/DirectAlign*DirectAlign)
		got, err := p.readBlocks(f, bounce[:want], at-int64(lead))
		n += copy(b[n:], bounce[min(lead, got):got])
		if err != nil && n < len(b) {
			return n, err
		}
	}
	return n, nil
}

// readBlocks reads aligned blocks. If the file ends within a block, ReadAt continues at an unaligned offset,
// which the kernel refuses. readBlocks returns io.EOF instead of that error.
func (p *Prober) readBlocks(f *os.File, b []byte, off int64) (int, error) {
	if p.wholeBlocks.Load() {
		touch(b)
	}
	n, err := f.ReadAt(b, off)
	if n%Sector != 0 {
		err = io.EOF
	}
	return n, err
}

// touch makes the kernel allocate the pages of a buffer. btrfs reads through the page cache if one is missing.
func touch(b []byte) {
	for i := 0; i < len(b); i += int(pageSize) {
		b[i] = 0
	}
}

// testDirect returns the reason why a new file in a directory cannot be read with direct I/O, or nil. Some file
// systems refuse direct reads, and others read through the page cache without an error. btrfs does that
// for reads that are not aligned to its blocks, so the test also finds the alignment.
func (p *Prober) testDirect(dir string, content []byte) error {
	f, err := unnamedFile(dir, content)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Sync(); err != nil { // dirty pages cannot be dropped
		return err
	}
	direct, err := openDirect(f)
	if err != nil {
		return err
	}
	defer direct.Close()
	Drop(f, [][2]int64{{0, int64(len(content))}})
	if err := p.testAlignment(f, direct, content, DirectAlign); err != nil {
		return err
	}
	p.wholeBlocks.Store(p.testAlignment(f, direct, content, Sector) != nil)
	return nil
}

// testAlignment tests a direct read whose buffer, offset and length have an alignment, and no larger one.
func (p *Prober) testAlignment(f, direct *os.File, content []byte, align int) error {
	got := Aligned(len(content))[align:]
	touch(got)
	if _, err := p.readBlocks(direct, got, int64(align)); err != nil {
		return err
	}
	if !bytes.Equal(got, content[align:]) {
		return errors.New("direct reads return other bytes")
	}
	if c := p.Cached(f, nil, 0, int64(len(content))); !c.Known || c.Resident > 0 {
		return errors.New("direct reads leave pages in the page cache")
	}
	return nil
}

const hugePage = 2 << 20

// Aligned allocates n bytes that begin at a multiple of [DirectAlign]. Buffers of 2 MiB and more are in huge pages if
// the kernel has them: the kernel looks up each page that a device writes to, which is a quarter of the time of a
// direct read.
func Aligned(n int) []byte {
	align := DirectAlign
	if n >= hugePage {
		align = hugePage
	}
	b := make([]byte, n+align)
	skip := -address(b) & (align - 1)
	b = b[skip : skip+n : skip+n]
	if n >= hugePage {
		adviseHugePages(b)
	}
	return b
}

func address(b []byte) int { return int(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) }
