package checkpoint

// UnsyncedPaths returns the length of the list of paths that wait for a sync.
func (w *Writer) UnsyncedPaths() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.unsynced)
}
