//go:build !amd64 && !arm64

package prefetch

// Available reports whether the functions of this package have an effect.
const Available = false

func lines([]byte) {}

func records(_, _ []byte, _, _, _ int64) {}
