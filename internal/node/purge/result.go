package purge

// Result is what a request has done, or what a dry run would do.
type Result struct {
	// Queues are the queues that were trimmed or had nothing to trim, sorted by id.
	Queues []Queue `json:"queues"`
	// Failed has the sorted ids of the other selected queues. A trim that was not confirmed can still take effect.
	Failed []int32 `json:"failed,omitempty"`
	// Failure is the reason for the first of the Failed queues, or else why segments were not deleted.
	Failure string `json:"failure,omitempty"`
	// Notes are sentences for the operator.
	Notes []string `json:"notes,omitempty"`

	DeletedSegments int    `json:"deletedSegments"`
	KeptBy          string `json:"keptBy,omitempty"` // see warmlog.Stats
}

// Queue is the result for one queue. The offsets are its bounds after the trim.
type Queue struct {
	ID        int32    `json:"queue"`
	Trimmed   int64    `json:"trimmed"` // messages
	MinOffset int64    `json:"minOffset"`
	MaxOffset int64    `json:"maxOffset"`
	Unread    []Unread `json:"unread,omitempty"` // in a dry run, sorted by group
}

// Trimmed returns the number of trimmed messages in all queues.
func (r *Result) Trimmed() (messages int64) {
	for _, q := range r.Queues {
		messages += q.Trimmed
	}
	return messages
}
