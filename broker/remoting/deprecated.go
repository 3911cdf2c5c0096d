package remoting

// Ended returns a channel that is closed when the connection has ended.
//
// Deprecated: Use [Conn.Done].
func (c *Conn) Ended() <-chan struct{} { return c.Done() }

// Tell sends a request that gets no answer.
//
// Deprecated: Use [Conn.SendOneWay].
func (c *Conn) Tell(cmd *Command) error { return c.SendOneWay(cmd) }

// Holds adds n bytes, which may be negative, to the memory that the request uses until it is answered.
//
// Deprecated: Use [Ticket.AddMemory].
func (t Ticket) Holds(n int) error { return t.AddMemory(n) }
