package archiver

import "context"

// Releases up to 0.5 would delete segments before their upload, and move consumers past the archive. So a store that
// uses one has a format that they refuse: see layout.State.Archived. Archiver.save also raises it, because a slave
// without a bucket can learn of an archive at any time.

// RaiseFormat is called once a writable store is open.
func (a *Archiver) RaiseFormat() {
	if a.IsUsed() {
		a.warnFormat(a.options.State.SetArchived(true))
	}
}

// SealFormat gives a writable store that closes the lowest format that its log allows.
func (a *Archiver) SealFormat() {
	ctx, cancel := context.WithTimeout(context.Background(), checkTime) // a corrupt record waits for its repair
	defer cancel()
	if a.reader.CatchUp(ctx) != nil {
		return
	}
	a.saving.Lock()
	defer a.saving.Unlock()
	var err error
	exists := a.Head().Exists()
	if exists {
		_ = a.savePlaceLocked() // the next Open tries again
	} else { // else the file would count again once an earlier release has deleted the last record
		err = a.save(kept{})
	}
	if err == nil {
		err = a.options.State.SetArchived(exists)
	}
	a.warnFormat(err)
}

func (a *Archiver) warnFormat(err error) {
	if err != nil {
		a.options.Logger.Warn("cannot record for releases up to 0.5 whether the log has an archive", "error", err)
	}
}
