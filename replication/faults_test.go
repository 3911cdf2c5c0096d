package replication_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// dead is Options.DeadAfter of tests that wait for it. A busy machine exceeds it, too: a slave then connects again, but a
// promotion fails.
const dead = 500 * time.Millisecond

// through returns the options of a slave that connects to its master through a proxy.
func through(p *proxy, name string) replication.Options {
	return replication.Options{Name: name, Master: replication.At(p.address())}
}

// A slave gets the whole log, whatever happens to its connections at any byte.
func TestLinkFaults(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name string
		plan func(int) faults
	}{
		{"byte by byte", always(faults{bites(1), bites(977)})},
		{"split within heads", always(faults{bites(7), bites(15)})},
		{"cut in the greeting", once(faults{up: at(5, cut)})},
		{"cut in the hello", once(faults{up: at(60, cut)})},
		{"cut in the welcome", once(faults{down: at(100, cut)})},
		{"cut in the log, again and again", func(n int) faults { return faults{down: at(70_000+int64(n)*1000, cut)} }},
		{"reset in the log", once(faults{down: at(50_000, reset)})},
		{"reset of an acknowledgement", once(faults{up: at(500, reset)})},
		{"the log goes nowhere", once(faults{down: at(50_000, stall)})},
		{"acknowledgements go nowhere", once(faults{up: at(500, stall)})},
		{"nothing goes anywhere", once(faults{at(0, stall), at(0, stall)})},
		{"the master closes its half", once(faults{down: at(50_000, half)})},
		{"the slave closes its half", once(faults{up: at(500, half)})},
	} {
		t.Run(row.name, inBubble(func(t *testing.T) {
			master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: dead}))
			awaitReady(t, master)
			master.fill(0, 400)
			end := parts.Of(master.store).Ends().Written
			p := newProxy(t, master.node.Address().String(), row.plan)
			o := through(p, fmt.Sprintf("slave of %s", row.name))
			o.DeadAfter = dead
			slave := start(t, t.TempDir(), o)
			caughtUp(t, slave, master)
			slave.stop()
			sameLogs(t, master.dir, slave.dir, 0, end)
		}))
	}
}

// A changed byte is detected by the checksum of its frame. The connection ends, and is counted.
func TestAChangedByteIsFound(t *testing.T) {
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 400)
	spoilt := func(gone int64, b []byte) (int, event) {
		if i := 30_000 - gone; i >= 0 && i < int64(len(b)) {
			b[i] ^= 0x10
		}
		return len(b), goOn
	}
	p := newProxy(t, master.node.Address().String(), once(faults{down: spoilt}))
	slave := start(t, t.TempDir(), replication.Options{Name: "slave", Master: replication.At(p.address()), DeadAfter: time.Minute})
	caughtUp(t, slave, master)
	if n := slave.node.Status().Counters.Broken; n != 1 {
		t.Errorf("%d broken links are counted", n)
	}
	end := parts.Of(master.store).Ends().Written
	slave.stop()
	sameLogs(t, master.dir, slave.dir, 0, end)
}
