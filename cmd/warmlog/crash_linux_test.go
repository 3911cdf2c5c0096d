package main

import (
	"os"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The Go runtime ends a panic, a fatal error and SIGABRT in the same way.
func TestUnitRestartsAfterACrashButNotAfterWrongFlags(t *testing.T) {
	unit, err := os.ReadFile("../../deploy/warmlog.service")
	storetest.Must(t, err)
	for _, m := range regexp.MustCompile(`(?m)^Environment=(\w+)=(.*)$`).FindAllStringSubmatch(string(unit), -1) {
		t.Setenv(m[1], m[2])
	}
	final, err := strconv.Atoi(string(regexp.MustCompile(`(?m)^RestartPreventExitStatus=(.*)$`).FindSubmatch(unit)[1]))
	storetest.Must(t, err)
	var core syscall.Rlimit
	storetest.Must(t, syscall.Getrlimit(syscall.RLIMIT_CORE, &core))
	storetest.Must(t, syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{Max: core.Max}))
	defer func() { _ = syscall.Setrlimit(syscall.RLIMIT_CORE, &core) }()

	start(t, "serve", "--no-such-flag").exit(final)
	p, _ := startBroker(t)
	storetest.Must(t, p.Process.Signal(syscall.SIGABRT))
	waitfor.Return(t, "the end of the broker", func() { err = p.Wait() })
	if err == nil || p.ProcessState.ExitCode() == final {
		t.Errorf("the unit does not restart after a crash: %v", err)
	}
}
