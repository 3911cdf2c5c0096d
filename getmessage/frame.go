package getmessage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"unsafe"

	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// ErrReleased is the error of WriteFrame for a batch that was released, also by a Get that failed. Nothing was
// written.
var ErrReleased = errors.New("the batch was released before it was written")

// appendSlices appends the memory of the records to dst. Records that are adjacent in the log share a slice.
func (b *Batch) appendSlices(dst [][]byte) [][]byte {
	records := b.Records()
	var run []byte
	for i := range records {
		raw := records[i].Raw()
		switch {
		case len(run) == 0:
			run = raw
		case follows(run, raw):
			run = unsafe.Slice(unsafe.SliceData(run), len(run)+len(raw))
		default:
			dst, run = append(dst, run), raw
		}
	}
	if len(run) > 0 {
		dst = append(dst, run)
	}
	return dst
}

// follows reports whether b begins where a ends. The Go heap has no such slices of different objects here, because
// buffers for cold reads end with an unused byte.
func follows(a, b []byte) bool {
	return unsafe.Add(unsafe.Pointer(unsafe.SliceData(a)), len(a)) == unsafe.Pointer(unsafe.SliceData(b))
}

// WriteFrame writes a header, which can be empty, and the records: len(header) + [Batch.Bytes] bytes. It returns the
// number of written bytes.
//
// A *net.TCPConn or *net.UnixConn gets them by one writev from the log's memory, without a copy or an allocation.
// More than 1,024 slices, or a full socket buffer, take further calls. Any other writer gets copies of 64 KiB, because
// a fault within its Write could leave its locks held.
//
// After an error with 0 < n < len(header) + Bytes the peer has a part of the frame: close the connection. Errors of the
// writer are returned unchanged. If the log's file was shortened, or its disk fails, the error is a
// *message.CorruptionError, as that of [Guard].
func (b *Batch) WriteFrame(w io.Writer, header []byte) (n int64, err error) {
	if b.released {
		return 0, ErrReleased
	}
	b.slices = b.slices[:0]
	if len(header) > 0 {
		b.slices = append(b.slices, header)
	}
	b.slices = b.appendSlices(b.slices)
	b.unsent = b.slices
	switch w.(type) {
	case *net.TCPConn, *net.UnixConn:
		if n, err = b.unsent.WriteTo(w); errors.Is(err, syscall.EFAULT) {
			err = faultError(b.unsent, err)
		}
	default:
		n, err = writeCopies(w, &b.unsent)
	}
	clear(b.slices) // releases the header
	b.unsent = nil
	return n, err
}

const copyBytes = 64 << 10 // a multiple of the largest TLS record

var copies = sync.Pool{New: func() any { return new([copyBytes]byte) }}

// writeCopies writes copies of slices. If a part of a copy cannot be read, nothing of that copy is written.
func writeCopies(w io.Writer, slices *net.Buffers) (sent int64, err error) {
	buf := copies.Get().(*[copyBytes]byte)
	defer copies.Put(buf)
	for len(*slices) > 0 {
		n := 0
		if err := readable(func() { n = consume(buf[:], slices) }); err != nil {
			// copy can read the pages in any order: find the first one.
			return sent, cmp.Or(readable(func() { loadPages(*slices) }), err)
		}
		m, err := w.Write(buf[:n])
		sent += int64(m)
		if err == nil && m < n {
			err = io.ErrShortWrite
		}
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// consume moves bytes from the beginning of slices to dst.
func consume(dst []byte, slices *net.Buffers) (n int) {
	for n < len(dst) && len(*slices) > 0 {
		first := (*slices)[0]
		m := copy(dst[n:], first)
		n += m
		if (*slices)[0] = first[m:]; m == len(first) {
			*slices = (*slices)[1:]
		}
	}
	return n
}

// faultError returns the error of slices that the kernel could not read. The kernel does not report the offset.
func faultError(slices [][]byte, cause error) error {
	corruption := readable(func() { loadPages(slices) })
	if corruption == nil {
		return fmt.Errorf("records could not be read while they were sent, but can be read now: %w", cause)
	}
	return fmt.Errorf("%w: %w", corruption, cause)
}

// readable is [mapfile.Guard] that also handles faults on memory that is not a mapped file of mapfile. Their error has
// no file and offset.
func readable(read func()) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			err = mapfile.ErrFault
		default:
			panic(p)
		}
	}()
	return mapfile.Guard(read)
}

// loadPages loads a byte of each page of slices. The compiler must not omit that.
//
//go:noinline
func loadPages(slices [][]byte) (sum byte) {
	const page = 4096 // the smallest page size
	for _, s := range slices {
		for len(s) > 0 {
			sum += s[0]
			left := page - int(uintptr(unsafe.Pointer(unsafe.SliceData(s)))%page)
			s = s[min(left, len(s)):]
		}
	}
	return sum
}
