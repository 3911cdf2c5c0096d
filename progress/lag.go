package progress

// Lag is the distance of a consumer group from the end of one queue.
type Lag struct {
	Topic, Group string
	QueueID      int32
	Offset       int64 // next to be consumed
	End          int64 // of the queue
	// WorkQueue is set by node.Node.Lags for the groups of package group, which can have the same names as those with
	// committed offsets. Offset is then End minus the number of unacknowledged messages.
	WorkQueue bool
}

// Messages returns the number of messages that are left to consume. It is 0 if the queue was deleted and has fewer
// messages now than the group has consumed.
func (l Lag) Messages() int64 { return max(0, l.End-l.Offset) }
