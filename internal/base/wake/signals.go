package wake

// Signals are the events of a commitlog.Appender that only a store needs.
type Signals struct {
	// Shown is notified only when the high watermark has moved, and by Appender.Wake. Dispatch waits for it. If records
	// that wait for a slave woke dispatch, they would take a sixth longer.
	Shown Point
	// TimeFell, if set before the first append, is called with the appender's lock held when store times follow a clock
	// that was set back. The records before the physical offset have the old times, in ms since 1970. Dispatch notices
	// a fall, too, but only after the next append may have asked for the age of a record.
	TimeFell func(physical, from, to int64)
	// Entered, if set before the first append, is called with the appender's lock held when a segment begins.
	Entered func()
}

// Access is embedded in commitlog.Appender. It adds no exported name to it.
type Access struct{ signals Signals }

func (a *Access) ownSignals() *Signals { return &a.signals }

// Appender is a *commitlog.Appender.
type Appender interface{ ownSignals() *Signals }

// Of returns the signals of an appender.
func Of(a Appender) *Signals { return a.ownSignals() }
