// Package timefall lets a store learn at once that the store times of its appends have fallen. Dispatch notices that,
// too, but only after the next append may have asked for the age of a record.
package timefall

// Fall is a place in the log at which store times follow a clock that was set back.
type Fall struct {
	Physical int64 // the records before it have the old times
	From, To int64 // store times in ms since 1970
}

// Access is embedded in commitlog.Appender. It adds no exported name to it.
type Access struct{ observer func(Fall) }

func (a *Access) ownFalls() *Access { return a }

// Appender is a *commitlog.Appender.
type Appender interface{ ownFalls() *Access }

// Observe makes an appender call f for each fall, with its lock held. It must be called before the first append.
func Observe(a Appender, f func(Fall)) { a.ownFalls().observer = f }

// Report passes a fall to the observer of an appender, if it has one.
func Report(a Appender, f Fall) {
	if observer := a.ownFalls().observer; observer != nil {
		observer(f)
	}
}
