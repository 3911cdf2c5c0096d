package core

import "log/slog"

// The number of slaves that confirm a record belongs to the group. Each node saves that of its last master, and a new
// epoch takes it over. The options of its leader can raise it. Only an act of the operator lowers it: SetAcks, or the
// restart of a static master with a lower number than in its last start.

// nextAcks returns the number for an epoch that this node begins now.
func (c *Core) nextAcks() int {
	a := c.attempt
	if c.acksChosen || a != nil && a.resumes && c.config.Acks < c.state.Configured {
		return c.config.Acks
	}
	return max(c.config.Acks, c.groupAcks())
}

// groupAcks returns the number of the latest epoch that this node or an answer of its take-over knows.
func (c *Core) groupAcks() int {
	acks, latest := c.state.Policy.Acks, c.state.Epochs.Last()
	for i := range c.contacts {
		r := c.contacts[i].report
		if c.attempt == nil || r == nil {
			continue
		}
		switch last := r.Log.Epochs.Last(); {
		case last.After(latest):
			acks, latest = r.Acks, last
		case last.Is(latest): // one of them may have the epoch from a copy, without its number
			acks = max(acks, r.Acks)
		}
	}
	return acks
}

// takeAcks is nextAcks for the epoch that begins in this step. It tells the operator what is not as expected.
func (c *Core) takeAcks() int {
	acks := c.nextAcks()
	switch had := c.groupAcks(); {
	case acks < had:
		c.notice(slog.LevelWarn, "the number of slaves that must have a message is lowered",
			slog.Int("from", had), slog.Int("in-sync", acks))
	case acks > c.config.Acks:
		c.notice(slog.LevelInfo, "the group waits for more slaves than the options of this master ask for",
			slog.Int("in-sync", acks), slog.Int("configured", c.config.Acks))
	}
	c.acksChosen, c.state.Configured = false, c.minAcks
	return acks
}

// Slaves learn the number when they are welcomed, so a leader begins another epoch.
func (e SetAcks) apply(c *Core) {
	c.config.Acks, c.minAcks = e.Acks, min(c.minAcks, e.Acks)
	switch l := c.lead; {
	case l == nil || l.next != nil:
		c.acksChosen = true
	case e.Acks != c.state.Policy.Acks:
		c.acksChosen = true
		c.renumber(false)
	}
}
