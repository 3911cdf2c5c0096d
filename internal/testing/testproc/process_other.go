//go:build !linux

package testproc

import "syscall"

func endWithParent() *syscall.SysProcAttr { return nil }
