package main

import (
	"strings"
	"testing"
)

func TestTrimNeedsTheLoneBrokerStopped(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fillTopic(t, dir, "orders", 3)
	broker, _ := startBroker(t, "--dir", dir)
	wantTrimRefused(t, exitFailed, "set --wait", dir, "--topic", "orders", "--below", "2")
	broker.stop()
	good(t, "trim", dir, "--topic", "orders", "--below", "2")
	broker, _ = startBroker(t, "--dir", dir)
	broker.stop()
	if n := strings.Count(good(t, "cat", dir, "--topic", "orders"), "\n"); n != 1 {
		t.Errorf("cat prints %d messages", n)
	}
}
