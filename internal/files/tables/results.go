package tables

import "github.com/warmlog/warmlog/internal/files/positions"

// Results returns the positions.Entry.Results of a key, or 0 if it has no entry.
func (c *Consumers) Results(key positions.Key) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.getLocked(consumerIn(key), key.Queue); s != nil {
		return s.results
	}
	return 0
}
