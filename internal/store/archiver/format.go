package archiver

// RaiseFormat gives a writable store that uses an archive the format of layout.State.Archived, once it is open. A
// program that knows no archives refuses that format. It would delete segments before their upload, and move consumers
// past the archive. Archiver.write also raises the format, because a slave without a bucket can learn of an archive at
// any time.
func (a *Archiver) RaiseFormat() {
	if !a.IsUsed() {
		return
	}
	if err := a.options.State.SetArchived(); err != nil {
		a.options.Logger.Warn("cannot record in the state file that the log has an archive", "error", err)
	}
}
