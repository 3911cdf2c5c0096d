package reserve

// Slot is embedded in a commit log, through which the parts of a store find its reserve. It adds no exported name.
type Slot struct{ reserve *Reserve }

func (s *Slot) reserveSlot() *Slot { return s }

// Log is a *commitlog.Log.
type Log interface{ reserveSlot() *Slot }

// Attach gives a log its reserve, before its appender is opened.
func Attach(log Log, r *Reserve) { log.reserveSlot().reserve = r }

// Of returns the reserve of a log, or nil if it has none.
func Of(log Log) *Reserve { return log.reserveSlot().reserve }
