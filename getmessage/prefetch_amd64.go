package getmessage

const canPrefetch = true

// prefetchHeads asks the processor to load the heads of this pull and the next. data is a segment that begins at base.
// Unlike a load, a prefetch neither waits nor faults, whatever the entries contain. Pulls in order take a fifth less time
// with it (BenchmarkGetReopened).
//
//go:noescape
func prefetchHeads(data, entries []byte, base int64)
