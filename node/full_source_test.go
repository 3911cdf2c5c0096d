package node_test

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// fallsBehind fills the disk of a slave, and appends at its master until the slave lacks a record.
func (m *member) fallsBehind(master *member) (filler string) {
	m.t.Helper()
	filler = storetest.FillDisk(m.t, m.Store(), filepath.Dir(m.dir))
	waitfor.True(m.t, "a record without space", func() bool {
		_, _ = master.Append(m.t.Context(), &message.Message{Topic: "other", Body: make([]byte, smallSegment/4)})
		time.Sleep(exchange / 10)
		return m.logEnd() < master.logEnd()
	})
	time.Sleep(exchange)
	return filler
}

func TestFullSourceSuppliesItsHistory(t *testing.T) {
	bubble.Each(t, map[string]func(master, source *member){
		"nothing":               func(_, _ *member) {},
		"restart of the master": func(master, _ *member) { master.restart() },
		"restart of the source": func(_, source *member) {
			source.close()
			source.open()
		},
	}, func(t *testing.T, mishap func(master, source *member)) {
		master := newMember(t, "a", smallSegments, keeping(1)).open()
		source := master.newSlave("b", smallSegments, onOwnDisk).open()
		master.leavesHistoryTo(source, 1)
		filler := source.fallsBehind(master)
		mishap(master, source)
		time.Sleep(outage)

		for offset := int64(0); offset < historyMessages; offset += 50 { // at many moments between its attempts
			if b := master.get(offset); len(b.Records()) == 0 {
				t.Fatalf("a reader at %d gets %v", offset, b.Status)
			}
			time.Sleep(exchange / 3)
		}
		if _, err := master.GiveUpSource(t.Context(), "b"); !errors.Is(err, warmlog.ErrInvalid) {
			t.Errorf("giving up a source that supplies: %v", err)
		}
		if cause := master.absentSources(); cause != "" || source.logEnd() == master.logEnd() {
			t.Errorf("the source has the log up to %d of %d: %s", source.logEnd(), master.logEnd(), cause)
		}

		disktest.Free(t, filler)
		source.supplies(master)
		time.Sleep(outage)
		storetest.Must(t, storetest.Check(&master.get(5).Records()[0], topic, 0, 5))
		source.close()
		waitfor.True(t, "the condition", func() bool { return master.absentSources() != "" })
	})
}

func TestFullSlaveRepairsItsMasterAndConfirmsNothing(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a", smallSegments, synchronous).open()
		slave := master.newSlave("b", smallSegments, onOwnDisk).open()
		slave.follows(master)
		master.spread(1, corruptLog)
		slave.fallsBehind(master)
		master.corrupt(corruptOffset)
		master.getsRepaired(corruptOffset)
		waitfor.True(t, "the refusal", func() bool {
			_, err := master.Append(t.Context(), &message.Message{Topic: "other"})
			return errors.Is(err, replication.ErrTooFew)
		})
	})
}
