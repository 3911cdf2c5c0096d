package progress

// Begin returns the next offset that a group consumes of a queue, and sets a missing offset to 0.
//
// Deprecated: Use [Consumers.OffsetOrBegin].
func (c *Consumers) Begin(topic, group string, queue int32) int64 {
	return c.OffsetOrBegin(topic, group, queue)
}

// Told records that a RocketMQ master has received a position. accepted is lower than sent if the master's queue ends
// before.
//
// Deprecated: Use [Consumers.Sent].
func (c *Consumers) Told(key Key, queue int32, sent, accepted int64) {
	c.Sent(key, queue, sent, accepted)
}
