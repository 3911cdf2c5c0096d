package aio

import (
	"os"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// control is struct iocb, and event is struct io_event. Source: linux/aio_abi.h.
type control struct {
	data    uint64
	_       uint64 // key and flags of the read
	opcode  uint16
	_       int16 // priority
	fd      uint32
	address uint64
	length  uint64
	offset  int64
	_       [2]uint64
}

type event struct {
	data   uint64
	_      uint64
	result int64
	_      int64
}

const opcodeRead = 0

// queue is a context of the kernel, with the memory for its calls. One caller uses it at a time.
type queue struct {
	id       uintptr
	controls [MaxReads]control
	list     [MaxReads]*control
	events   [MaxReads]event
	reads    [MaxReads]Read // keeps the buffers alive, and off the stack, which can move
}

// idle has the unused queues. They last as long as the process, because destroying one takes tens of milliseconds.
var idle struct {
	sync.Mutex
	queues []*queue
}

// acquire returns a queue, or nil if the kernel refuses another one.
func acquire() *queue {
	idle.Lock()
	defer idle.Unlock()
	if n := len(idle.queues); n > 0 {
		q := idle.queues[n-1]
		idle.queues = idle.queues[:n-1]
		return q
	}
	q := new(queue)
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, MaxReads, uintptr(unsafe.Pointer(&q.id)), 0); errno != 0 {
		return nil
	}
	return q
}

func (q *queue) release() {
	clear(q.reads[:])
	idle.Lock()
	defer idle.Unlock()
	idle.queues = append(idle.queues, q)
}

var available = sync.OnceValue(func() bool {
	q := acquire()
	if q != nil {
		q.release()
	}
	return q != nil
})

// Available reports whether the kernel offers asynchronous I/O to this process.
func Available() bool { return available() }

// ReadAll runs up to [MaxReads] reads concurrently, and waits for them. It skips empty ones. It reports no errors: the
// caller repeats the reads that are not Done in another way. With yield, other goroutines run first while the disk
// works. The wait itself keeps its processor until the Go runtime notices that it blocks.
func ReadAll(f *os.File, reads []Read, yield bool) {
	q := acquire()
	if q == nil {
		return
	}
	pending := q.submit(f, reads)
	if yield {
		runtime.Gosched()
	}
	for pending > 0 {
		n, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, q.id, pending, pending,
			uintptr(unsafe.Pointer(&q.events)), 0, 0)
		if errno == unix.EINTR {
			continue
		}
		if errno != 0 { // this call waits until the kernel has stopped using the buffers
			_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, q.id, 0, 0)
			runtime.KeepAlive(q)
			return
		}
		for _, e := range q.events[:n] {
			reads[e.data].Done = e.result == int64(len(reads[e.data].Bytes))
		}
		pending -= n
	}
	q.release()
}

// submit starts reads, and returns the number that the kernel has accepted.
func (q *queue) submit(f *os.File, reads []Read) uintptr {
	fd, n := uint32(f.Fd()), uintptr(0)
	for i, r := range q.reads[:copy(q.reads[:], reads)] {
		if len(r.Bytes) == 0 {
			continue
		}
		address := uint64(uintptr(unsafe.Pointer(&r.Bytes[0])))
		q.controls[n] = control{
			data: uint64(i), opcode: opcodeRead, fd: fd,
			address: address, length: uint64(len(r.Bytes)), offset: r.Offset,
		}
		q.list[n] = &q.controls[n]
		n++
	}
	accepted, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, q.id, n, uintptr(unsafe.Pointer(&q.list)))
	runtime.KeepAlive(f)
	if errno != 0 {
		return 0
	}
	return accepted
}
