//go:build !amd64

package readahead

func prefetch([]byte) {}
