package consumequeue

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/files/layout"
)

// A queue repairs the files that contradict its options and its bounds. If the caller has given wrong ones, such a
// repair would destroy valid entries. So the queue first asks the log about the entries that it would lose.
// Options.NoGuards omits that.

// checkWritable returns an error if the queue must not change its files.
func (q *Queue) checkWritable() error {
	if q.o.ReadOnly && !q.o.NoGuards {
		return fmt.Errorf("%s: the queue is read-only: open it without Options.ReadOnly to change files", q.files.dir)
	}
	return q.checkFileSize()
}

// checkFileSize returns an error if a writable queue has files of another size, with entries that it would lose.
func (q *Queue) checkFileSize() error {
	if q.o.NoGuards || q.o.ReadOnly || q.sizeChecked.Load() {
		return nil
	}
	if q.files.per <= 0 {
		return fmt.Errorf("%w: Options.FileSize is %d: use FindFileSize, or DefaultFileSize for new queues",
			layout.ErrFileSize, q.o.FileSize)
	}
	_, wrongSizes, err := q.files.list()
	if err != nil {
		return err
	}
	for _, wrong := range wrongSizes {
		if err := q.checkOtherSize(wrong.File); err != nil {
			return err
		}
	}
	q.sizeChecked.Store(true)
	return nil
}

// checkOtherSize reads a file by its own size. It returns nil for one that was only cut short or extended.
func (q *Queue) checkOtherSize(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	base, _ := layout.ParseFileName(filepath.Base(path))
	size := info.Size()
	if size == 0 || size%EntrySize != 0 || base%size != 0 {
		return nil
	}
	lost, end := base/EntrySize, (base+size)/EntrySize
	if lost%q.files.per == 0 { // the name fits, so the file would only be shortened
		lost += q.files.per
	}
	other := NewQueue(q.topic, q.id, &Options{Dir: q.o.Dir, FileSize: size})
	defer other.Close()
	r := other.fileReader()
	for off, tries := r.next(lost, end), 0; off < end && tries < maxTries; off, tries = r.next(off+1, end), tries+1 {
		// An expired entry counts, too, because it has the numbering.
		if e := r.at(off); e.Offset < q.o.Log.Min() || q.holds(off, e) {
			return fmt.Errorf("%w: %s has %d bytes, not %d: set Options.FileSize to the result of FindFileSize",
				layout.ErrFileSize, path, size, q.files.per*EntrySize)
		}
	}
	return r.err
}

// checkEnd compares the end of a reopened queue with its files. It returns an error if an entry in memory would replace
// that of an earlier record. isBehind is set if the files have further messages, whose entries must stay.
func (q *Queue) checkEnd(st *state) (isBehind bool, err error) {
	if q.o.NoGuards || q.endChecked.Load() {
		return false, nil
	}
	r := q.fileReader()
	for off := st.flushed(); off < st.max; off++ {
		tail, _ := st.tailFrom(off)
		if e := r.at(off); e.Offset < Decode(tail).Offset && q.holds(off, e) {
			return false, fmt.Errorf("%s: the flush would overwrite the entry of message %d: open the queue with "+
				"Options.Recovered at the end of the log, and continue where Queue.Bounds ends", q.files.dir, off)
		}
	}
	last := q.reader(st).at(st.max - 1)                               // an entry below it belongs to a former numbering
	for off := st.max; off < st.max+readerBlock && !isBehind; off++ { // the first ones may be corrupt
		e := r.at(off)
		isBehind = e.Offset >= last.Offset && q.holds(off, e)
	}
	if r.err == nil && !isBehind {
		q.endChecked.Store(true)
	}
	return isBehind, r.err
}

// holds reports whether an entry refers to the message of an offset.
func (q *Queue) holds(off int64, e Entry) bool {
	return e.Real() && e.Offset >= q.o.Log.Min() && q.o.Log.Holds(q.topic, q.id, off, e)
}
