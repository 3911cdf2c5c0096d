package reserve

// HeldForLog returns the bytes that are allocated for the headroom of the log, or 0 in a nil reserve. It waits for
// an allocation that is under way.
func (r *Reserve) HeldForLog() int64 {
	if r == nil {
		return 0
	}
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.log.held.Load()
}
