package reserve

// HeldForLog returns the bytes that are allocated for the headroom of the log, or 0 in a nil reserve.
func (r *Reserve) HeldForLog() int64 {
	if r == nil {
		return 0
	}
	return r.log.held.Load()
}
