package reserve

// Programs can reach a Reserve through commitlog.AppendOptions, so its methods stay.

// SpendHeadroom is [Reserve.SpendOnAppend] with [All].
//
// Deprecated: Use SpendOnAppend.
func (r *Reserve) SpendHeadroom(operation func() error) error { return r.SpendOnAppend(All, operation) }

// SecureEntries is [Reserve.SecureEntriesWith] with [All].
//
// Deprecated: Use SecureEntriesWith.
func (r *Reserve) SecureEntries() { r.SecureEntriesWith(All) }
