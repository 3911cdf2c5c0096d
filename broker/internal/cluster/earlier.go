package cluster

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/message"
)

// A master gets its answers about older messages through package history. A slave of an earlier release cannot give
// all of them in that way, so the master asks it as a client would: one of release 0.4 for offsets and times, and one
// up to 0.5 for single records.

// earlierTimeout limits a question to a slave. Clients give up after 3 s.
const earlierTimeout = time.Second

// earlierLink is the connection that all such questions share.
type earlierLink struct {
	mu      sync.Mutex
	conn    *remoting.Conn // guarded by mu; nil: none
	address string         // guarded by mu
}

// Lower returns the lower of a number of this broker, and that in a field of a slave's answer to a request. Negative
// numbers stand for none. It returns own unless consumers are sent to a slave of release 0.4 for older messages.
func (c *Cluster) Lower(own int64, field string, code int32, request remoting.Fields) (int64, error) {
	slave, _ := c.router.Earlier()
	if !slave.IsKeeper || slave.Supplies {
		return own, nil
	}
	answer, err := c.askEarlier(slave.ClientAddress, code, request)
	if err != nil {
		return 0, err
	}
	h := protocol.Header{Fields: answer.Fields}
	if theirs := h.Int64(field); own < 0 || theirs >= 0 && theirs < own {
		return theirs, h.Err
	}
	return own, h.Err
}

// EarlierRecord returns the record at a physical offset from a slave up to release 0.5. The error is commitlog.ErrGone
// if there is no such slave, or if that has no message there.
func (c *Cluster) EarlierRecord(physical int64) (message.View, error) {
	slave, _ := c.router.Earlier()
	if !slave.IsKeeper || slave.Limits != nil || physical < slave.Start {
		return message.View{}, commitlog.ErrGone
	}
	request := remoting.Fields{{Name: "offset", Value: strconv.FormatInt(physical, 10)}}
	answer, err := c.askEarlier(slave.ClientAddress, remoting.ViewMessageByID, request)
	if errors.Is(err, sources.ErrAbsent) {
		return message.View{}, err
	} else if err != nil {
		return message.View{}, fmt.Errorf("%w: %w", commitlog.ErrGone, err)
	}
	v, err := message.Decode(answer.Body)
	if err == nil {
		err = v.Check()
	}
	return v, err
}

// askEarlier sends a request to a slave. Any error but a refusal of the slave is a sources.ErrAbsent.
func (c *Cluster) askEarlier(address string, code int32, request remoting.Fields) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(c.ctx, earlierTimeout)
	defer cancel()
	conn, err := c.connectEarlier(ctx, address)
	if err == nil {
		var answer *remoting.Command
		if answer, err = call(ctx, conn, code, request); answer != nil {
			return answer, err
		}
		c.earlier.drop(conn)
	}
	return nil, fmt.Errorf("%w: the slave at %q: %w", sources.ErrAbsent, address, err)
}

func (c *Cluster) connectEarlier(ctx context.Context, address string) (*remoting.Conn, error) {
	l := &c.earlier
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil && l.address == address {
		return l.conn, nil
	}
	conn, err := c.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if l.conn != nil {
		_ = l.conn.Close() // cannot fail
	}
	l.conn, l.address = conn, address
	context.AfterFunc(c.ctx, func() { l.drop(conn) })
	return conn, nil
}

// drop closes a connection, so that the next question opens another one.
func (l *earlierLink) drop(conn *remoting.Conn) {
	_ = conn.Close() // cannot fail
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == conn {
		l.conn = nil
	}
}
