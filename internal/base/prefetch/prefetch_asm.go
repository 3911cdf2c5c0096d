//go:build amd64 || arm64

package prefetch

// Available reports whether the functions of this package have an effect.
const Available = true

//go:noescape
func lines(b []byte)

// records prefetches three bytes for each entry, step apart. The first is data[offset+size&sizeMask+first].
//
//go:noescape
func records(data, entries []byte, first, sizeMask, step int64)
