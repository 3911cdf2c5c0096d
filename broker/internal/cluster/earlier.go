package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
)

// earlierTimeout limits a question to a slave. Clients give up after 3 s.
const earlierTimeout = time.Second

// Earlier asks the slave that has the messages below the log of this master: see router.Router.Earlier. It serves one
// request of a client, and connects at its first question. After a failure it asks no more.
type Earlier struct {
	c    *Cluster
	conn *remoting.Conn
	err  error
}

// Earlier returns the questions of a request. The caller must close them.
func (c *Cluster) Earlier() *Earlier { return &Earlier{c: c} }

// Lower returns the lower of a number of this broker, and that in a field of the slave's answer to a request. Negative
// numbers stand for none. If consumers are sent to no slave for older messages, or if that fails, it returns own.
func (e *Earlier) Lower(own int64, field string, code int32, request remoting.Fields) int64 {
	slave, _ := e.c.router.Earlier()
	if !slave.IsKeeper || e.err != nil {
		return own
	}
	theirs, err := e.ask(slave.ClientAddress, field, code, request)
	if err != nil {
		e.err = fmt.Errorf("the slave at %s may have older messages, but does not answer: %w", slave.ClientAddress, err)
		return own
	}
	if own < 0 || theirs >= 0 && theirs < own {
		return theirs
	}
	return own
}

func (e *Earlier) ask(address, field string, code int32, request remoting.Fields) (n int64, err error) {
	ctx, cancel := context.WithTimeout(e.c.ctx, earlierTimeout)
	defer cancel()
	if e.conn == nil {
		if e.conn, err = e.c.dial(ctx, address); err != nil {
			return 0, err
		}
	}
	answer, err := call(ctx, e.conn, code, request)
	if err != nil {
		return 0, err
	}
	h := protocol.Header{Fields: answer.Fields}
	n = h.Int64(field)
	return n, h.Err
}

// Close ends the connection. If a question has failed, it logs that and adds it to the answer for the client. To keep
// the log short, it logs the first, second, fourth, eighth … failure.
func (e *Earlier) Close(answer *remoting.Command) {
	if e.conn != nil {
		_ = e.conn.Close() // cannot fail
	}
	if e.err == nil {
		return
	}
	answer.Remark = e.err.Error()
	if n := e.c.unanswered.Add(1); n&(n-1) == 0 {
		e.c.o.Logger.Warn("an offset was looked up in the log of this master only", "count", n, "error", e.err)
	}
}
