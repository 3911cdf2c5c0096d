package config

import (
	"testing"

	"go.uber.org/goleak"
)

// The parser of properties has a goroutine, which some errors leave behind.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("os/signal.loop")) }
