//go:build !linux

package fsutil

// canActAsOwner is always true, because only Linux divides the privileges of root.
func canActAsOwner(string) bool { return true }
