package replication_test

import (
	"testing"
	"time"
)

func TestSingleCopiesAreAFaultUntilASlaveReturnsOrIsRemoved(t *testing.T) {
	for mode, ttl := range bothModes {
		t.Run(mode, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, ttl: ttl})
			master, slave := g.members[0], g.members[1]
			slave.kill()
			master.awaitFault("single-copy", "")
			master.wantFault("single-copy", "set Options.Acks to 1")
			slave.start()
			g.wantRecovery()

			slave.stop()
			master.stop()
			master.start()
			master.awaitFault("single-copy", "")
			must(t, master.remove("b"))
			master.wantWithout("single-copy")
		}))
		t.Run(mode+"/lowered", inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, ttl: ttl, acks: 1})
			master := g.members[0]
			g.members[1].stop()
			master.awaitFault("slave-absent", "")
			master.wantNoFault("single-copy")
			must(t, master.node.LowerAcks(t.Context(), 0))
			master.awaitFault("single-copy", "")
			master.wantFault("single-copy", "returns to 1")
		}))
		t.Run(mode+"/alone", inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 1, ttl: ttl})
			m := g.members[0]
			m.options.Replicas = []string{m.address()}
			g.startAll()
			time.Sleep(longWait)
			m.wantNoFault("single-copy")
			m.awaitReadiness()
		}))
	}
}
