package work

import (
	"context"

	"github.com/warmlog/warmlog/message"
)

// A slave whose disk is smaller than that of its master is full first. If appends wait for it, only consumers can free
// it, and it must store their results before that. So it leaves the drain, too. A slave cannot skip a record: it takes
// those of producers from the drain if a record of a consumer follows in the same frame.
//
// So consumers can free only a slave that is less than a frame behind. If the next record of a consumer comes later, or
// the records before it do not fit, an operator may have to free some of the slave's disk.
//
// A master that has space refuses no results of later segments. Those of other consumers can therefore use up the drain
// of the slave, which is why a slave should have a disk as large as that of its master.

// AdmitRaw returns commitlog.ErrNoSpace if bytes of a master's log have only messages of producers, and would take
// the drain. A slave with an equal disk never refuses, because the master's producers also leave a margin.
func (l *Ledger) AdmitRaw(ctx context.Context, records []byte) error {
	bytes := int64(len(records))
	if !l.setsSpaceAside() || l.allowance.Add(-bytes) >= 0 {
		return nil
	}
	defer l.report()
	return l.admitMeasured(ctx, &Append{Origin: Progress, raw: records}, bytes, 0)
}

// LeadingWork returns how many of the bytes that continue the log lead up to the end of the last batch that may free
// space: one with a record of the journal, or a consumer's retry. So may whatever follows a blank or an incomplete
// batch. It returns 0 in a store without consumers.
func (l *Ledger) LeadingWork(records []byte) (n int) {
	if !l.setsSpaceAside() {
		return 0
	}
	isWork, continues := l.options.Appender.Whole() < l.options.Appender.End(), false
	for at := 0; at < len(records); {
		v, err := message.Decode(records[at:])
		if err != nil {
			return len(records)
		}
		at += int(v.Size())
		isWork = isWork || string(v.Topic()) == JournalTopic || v.ReconsumeTimes() > 0
		if continues = v.BatchContinues(); isWork && !continues {
			n, isWork = at, false
		}
	}
	if continues {
		return len(records)
	}
	return n
}
