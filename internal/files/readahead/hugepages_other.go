//go:build !linux

package readahead

func adviseHugePages([]byte) {}
