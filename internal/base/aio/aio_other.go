//go:build !linux

package aio

import "os"

// Available reports false: asynchronous I/O needs Linux.
func Available() bool { return false }

// ReadAll reads nothing.
func ReadAll(*os.File, []Read, bool) {}
