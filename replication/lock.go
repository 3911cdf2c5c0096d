package replication

// lock is a mutex that may be held while the network or a disk blocks. Unlike a wait for a sync.Mutex, a wait for it
// does not stop the clock of testing/synctest.
type lock chan struct{}

func newLock() lock { return make(lock, 1) }

func (l lock) lock()   { l <- struct{}{} }
func (l lock) unlock() { <-l }
