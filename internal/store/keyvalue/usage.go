package keyvalue

import (
	"fmt"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/store/work"
)

// Limits are a warmlog.TableLimits without defaults.
type Limits struct{ MaxKeys, MaxBytes int64 }

const (
	// keyUnit is the length of a key in bytes that counts once for Limits.MaxKeys.
	keyUnit = 100
	// deleteBytes bounds the disk space of a delete without its topic and key: the record with the name of a forwarded
	// call, and its queue entry.
	deleteBytes = 240
)

// usage is what some keys take.
type usage struct {
	keys    int64 // with a value
	units   int64 // for Limits.MaxKeys
	bytes   int64 // of their records
	deletes int64 // the disk space in bytes that deleting all of them takes
}

func (t *table) usageOf(key string, s slot) usage {
	if s.state == absent || key == "" {
		return usage{}
	}
	u := usage{units: int64(len(key)+keyUnit-1) / keyUnit, bytes: int64(s.size) - int64(s.callBytes)}
	if s.state != deleted {
		u.keys, u.deletes = 1, int64(deleteBytes+len(t.topic)+len(key))
	}
	return u
}

func (u usage) plus(v usage) usage {
	return usage{u.keys + v.keys, u.units + v.units, u.bytes + v.bytes, u.deletes + v.deletes}
}

func (u usage) minus(v usage) usage { return u.plus(usage{-v.keys, -v.units, -v.bytes, -v.deletes}) }

// totals is the usage of all tables. The ledger shares it, and sets disk space aside for them.
type totals struct {
	units atomic.Int64
	work.TableCosts
	limits atomic.Pointer[Limits]
}

func (t *totals) add(u usage) {
	t.units.Add(u.units)
	t.Bytes.Add(u.bytes)
	t.Deletes.Add(u.deletes)
}

// admit returns [ErrFull] if a growth would exceed a limit.
func (t *totals) admit(growth usage) error {
	const format = "%w: they have %d %s, limit %d: delete some, or raise Options.Tables.%s"
	switch l, units, bytes := t.limits.Load(), t.units.Load(), t.Bytes.Load(); {
	case growth.units > 0 && units+growth.units > l.MaxKeys:
		return fmt.Errorf(format, ErrFull, units, "keys", l.MaxKeys, "MaxKeys")
	case growth.bytes > 0 && bytes+growth.bytes > l.MaxBytes:
		return fmt.Errorf(format, ErrFull, bytes, "bytes of values", l.MaxBytes, "MaxBytes")
	}
	return nil
}
