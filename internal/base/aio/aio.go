// Package aio submits several direct reads with one system call, by the asynchronous I/O of Linux (io_submit(2)).
//
// Goroutines cannot replace it. One that waits in a short system call keeps its processor, so that two processors have
// two reads in flight. Exact reads then take three times as long (BenchmarkCatchUp/one).
package aio

// MaxReads is the largest number of reads in one call.
const MaxReads = 16

// Read is a read of a file that was opened with O_DIRECT. Offset, length and address must be aligned as the file
// requires.
type Read struct {
	Offset int64
	Bytes  []byte
	Done   bool // set if Bytes were filled
}
