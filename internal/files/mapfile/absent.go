package mapfile

// IsAbsent reports whether the kernel knows that the page of a byte is not resident. Unlike [File.Query] it neither
// maps pages nor has its answer refreshed, so a sample does not keep old pages in the page cache.
func IsAbsent(m *File, off int64) bool {
	return m.known(off, 1) && m.residency.watch.prober().Cached(m.file, m.data, off, 1).Resident == 0
}
