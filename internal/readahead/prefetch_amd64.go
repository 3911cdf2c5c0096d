package readahead

// prefetch asks the processor to load bytes into its cache, and does not wait for them.
//
//go:noescape
func prefetch(b []byte)
