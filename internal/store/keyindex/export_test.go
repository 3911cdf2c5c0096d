package keyindex

// SetHook sets a function that is called before n bytes are stored, and with 0 before a file is renamed or
// synced. If it returns an error, only the returned number of bytes is written, and the write fails.
func (w *Writer) SetHook(f func(n int) (int, error)) { w.hook = f }

// SetMaxBuffered sets the number of keys after which Add flushes.
func (w *Writer) SetMaxBuffered(n int) { w.maxBuffered = n }

// Kill ends the writer as the end of its process would.
func (w *Writer) Kill() {
	w.closeFiles()
	w.err = errClosed
}

// Buffered returns the keys of Add that are not written yet.
func (w *Writer) Buffered() Buffered { return w.buf.Lend() }
