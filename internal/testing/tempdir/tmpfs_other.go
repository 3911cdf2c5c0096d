//go:build !linux

package tempdir

func tmpfs() (string, bool) { return "", false }
