package tasks

import (
	"bytes"
	"runtime"
)

// GoroutineID returns the beginning of the caller's stack trace, such as "goroutine 7". It takes microseconds.
func GoroutineID() string {
	var trace [64]byte
	id, _, _ := bytes.Cut(trace[:runtime.Stack(trace[:], false)], []byte(" ["))
	return string(id)
}
