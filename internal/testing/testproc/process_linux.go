package testproc

import "syscall"

// endWithParent kills a process whose test has panicked or timed out.
func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
