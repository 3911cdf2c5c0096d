package main

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/node"
)

func TestClientsCanFreeAFullDisk(t *testing.T) {
	t.Parallel()
	for _, removal := range []string{"DEL s", "XTRIM s MAXLEN 0", "XTRIM s MAXLEN 1"} {
		dir := t.TempDir()
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=24m"); err != nil {
			t.Skipf("needs root: %v", err)
		}
		t.Cleanup(func() { ok(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
		o := warmlog.Options{SegmentSize: 1 << 20, Retention: warmlog.Retention{Interval: 10 * time.Millisecond}}
		address, _ := embed(t, dir, node.Options{Store: o})
		c := dial(t, address)
		c.do("XGROUP CREATE s g 0 MKSTREAM")
		add := "XADD s * f " + strings.Repeat("x", 100<<10)
		for _, command := range []string{add, "XADD s * f x"} {
			for c.send(command); c.next().kind == '$'; {
				c.send(command)
			}
		}
		c.want("-ERR", add)
		c.want(":1", "XACK s g "+c.do("XREADGROUP GROUP g ann COUNT 1 STREAMS s >").entries()[0].items[0].text)
		c.do(removal)
		c.eventually(add)
	}
}
