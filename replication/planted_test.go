package replication_test

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/planted"
	"github.com/warmlog/warmlog/replication"
)

// One connection without faults copies the whole log: the slave does not have to connect again for a missing frame. It
// acknowledges only records that it has written.
func TestOneConnectionCopiesWholeLog(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: time.Hour}))
	awaitReady(t, master)
	master.fill(0, 3000)
	var connections atomic.Int64
	var slave *end
	var mu sync.Mutex // held until there is a slave
	mu.Lock()
	acks := 0
	p := newProxy(t, master.node.Address().String(), func(int) faults {
		connections.Add(1)
		var sent []byte
		return faults{up: func(gone int64, b []byte) (int, event) {
			if sent = append(sent, b...); gone == 0 {
				sent = sent[8:] // without the greeting
			}
			for len(sent) >= 16 && len(sent) >= 16+int(binary.BigEndian.Uint32(sent[8:])) {
				n := 16 + int(binary.BigEndian.Uint32(sent[8:]))
				if sent[12] == 6 { // an acknowledgement
					mu.Lock()
					to, has := int64(binary.BigEndian.Uint64(sent[16:])), parts.Of(slave.store).Ends().Written
					if to > has {
						t.Errorf("the slave acknowledges the log up to %d, and has it up to %d", to, has)
					}
					acks++
					mu.Unlock()
				}
				sent = sent[n:]
			}
			return len(b), goOn
		}}
	})
	slave = start(t, t.TempDir(), replication.Options{Name: "slave", Master: replication.At(p.address()), DeadAfter: time.Hour})
	mu.Unlock()
	caughtUp(t, slave, master)
	until(t, master, func(s replication.Status) bool { return len(s.Slaves) == 1 && *s.Slaves[0].Behind == 0 })
	mu.Lock()
	defer mu.Unlock()
	if n := connections.Load(); n != 1 || acks == 0 {
		t.Errorf("%d connections were needed, with %d acknowledgements", n, acks)
	}
}

// The tests of replication find deliberate bugs.
func TestPlantedBugs(t *testing.T) {
	t.Parallel()
	planted.Check(t, []planted.Bug{
		{Name: "acknowledge before write", Test: "TestOneConnectionCopiesWholeLog", Program: "replication",
			Edits: []planted.Edit{{File: "replication/copy.go",
				Old: "\tif err := c.append(ctx, off, b); err != nil {", New: `
				if planted("acknowledge before write") {
					_ = c.link.send(ack{written: off + int64(len(b))}.frame())
					pause()
				}
				if err := c.append(ctx, off, b); err != nil {`}}},
		{Name: "drop a frame", Test: "TestOneConnectionCopiesWholeLog", Program: "replication",
			Edits: []planted.Edit{{File: "replication/feed.go", Old: "type feed struct {", New: "type feed struct { blocks int"},
				{File: "replication/feed.go", Old: "\tif err := f.link.send(block); err != nil {", New: `
				if f.blocks++; planted("drop a frame") && f.blocks%8 == 7 && f.next+n < f.n.log.Ends().Written { // the next one shows it
					f.next += n
					return nil
				}
				if err := f.link.send(block); err != nil {`}}},
		{Name: "do not copy the lost end", Test: "TestMasterCopiesLostEnd", Program: "replication",
			Edits: []planted.Edit{{File: "replication/copy.go", Old: "for !c.complete {", New: `for !c.complete {
				if planted("do not copy the lost end") && c.purpose == toComplete && c.placed.Load() {
					c.result.Contained = true // else the master repeats the copy without end
					break
				}`}}},
		{Name: "ignore checksums", Test: "TestAChangedByteIsFound", Program: "replication",
			Edits: []planted.Edit{{File: "replication/wire.go", Old: "xxhash.Sum64(b[hashBytes:]) != want {", New: `xxhash.Sum64(b[hashBytes:]) != want && !planted("ignore checksums") {`}}},
	})
}
