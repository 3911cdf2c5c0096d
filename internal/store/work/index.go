package work

import (
	"fmt"
	"syscall"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// AdmitKeys returns an error if the key index would take disk space that is set aside. Keys are written long after
// their append, and each can take a block of a sparse file. The index is derived from the log, so it can wait.
//
// AdmitKeys takes no lock, because dispatch calls it.
func (l *Ledger) AdmitKeys(bytes int64) error {
	if !l.options.IsMaster() {
		return nil
	}
	return admitKeys(l.options.Paths, bytes, l.promised.Load())
}

// AdmitKeysOfRecovery is [Ledger.AdmitKeys] before the ledger exists.
func AdmitKeysOfRecovery(paths layout.Store, bytes int64) error {
	return admitKeys(paths, bytes, readDebt(paths.Debt()))
}

func admitKeys(paths layout.Store, bytes, promised int64) error {
	if promised == 0 {
		return nil
	}
	log, logErr := fsutil.DiskUsage(paths.CommitLog())
	index, indexErr := fsutil.DiskUsage(paths.Index())
	if logErr != nil || indexErr != nil || log.Device != index.Device {
		return nil // the write reports a missing directory
	}
	if log.Free()-promised >= bytes {
		return nil
	}
	return fmt.Errorf("%s has %d free bytes, new keys take up to %d, and accepted work needs up to %d: %w",
		paths.Index(), log.Free(), bytes, promised, syscall.ENOSPC)
}

// promise records the space that the index must leave: that which consumers leave, and the debt that may be added
// before the next measurement.
func (l *Ledger) promise(s space, added int64) {
	l.promised.Store(s.free - s.headroom - s.ofConsumers() + min(added, s.debt))
}
