package broker

// LockHolder returns the client that has locked the first queue of a topic, or "".
func (b *Broker) LockHolder(group, topic string) string {
	b.locks.mu.Lock()
	defer b.locks.mu.Unlock()
	return b.locks.groups[group][queueKey{Topic: topic}].client
}
