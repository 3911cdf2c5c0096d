//go:build !amd64

package getmessage

const canPrefetch = false

func prefetchHeads(_, _ []byte, _ int64) {}
