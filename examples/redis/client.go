package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	maxReply    = 4 << 20   // bytes that a reply collects in memory
	bufferSize  = 16 << 10  // of the input
	smallBuffer = 4 << 10   // each of the other buffers between two commands
	maxHeld     = 512 << 10 // bytes that a pipeline reserves before its replies are sent
	// maxStall is the time for which a client with reserved memory can stand still while others wait for memory.
	maxStall = 2 * time.Second
)

var reads = map[string]func(*client){
	"xlen": (*client).xlen, "xrange": (*client).xrange, "xread": (*client).xread,
	"xpending": (*client).xpending, "xinfo": (*client).xinfo,
}

var writes = map[string]func(*client){
	"xadd": (*client).xadd, "xtrim": (*client).xtrim, "del": (*client).del,
	"xgroup": (*client).xgroup, "xreadgroup": (*client).xreadgroup, "xack": (*client).xack,
	"xclaim": (*client).xclaim, "xautoclaim": (*client).xautoclaim,
}

// client is a connection. It uses redcon's encoders, but not its server, which limits neither commands nor replies, and
// does not notice that a blocked client has gone.
type client struct {
	*server
	request
	ctx           context.Context
	conn          net.Conn
	additions     []addition
	appending     sync.WaitGroup // counts those that the store has not completed
	out           []byte         // the replies that are not yet sent
	replyAt       int            // where the reply of the running command begins in out; -1 once a part of it is sent
	reserved      int            // bytes: see reserve
	isRESP3       bool
	isBlocked     bool
	inTransaction bool
}

// serveClient executes commands until the connection or ctx ends. The replies to a pipeline share one write.
func (s *server) serveClient(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	c := &client{server: s, ctx: ctx, conn: conn}
	c.input = bufio.NewReaderSize(c, bufferSize)
	last := try(func() {
		for {
			c.parse()
			c.replyAt = len(c.out)
			if refused := try(c.execute); refused != "" {
				require(c.replyAt >= 0, "ERR the reply is incomplete")
				c.out = c.out[:c.replyAt]
				c.settle()
				if refused == badArity {
					refused += refusal(fmt.Sprintf(" for '%s' command", c.name))
				}
				c.refuse(refused)
			}
			if c.dropRequest(); c.reserved >= maxHeld {
				c.flush()
			}
		}
	})
	isInvalid := c.replyAt >= 0 && strings.HasPrefix(string(last), string(badProtocol))
	if isInvalid {
		c.settle()
		c.refuse(last)
	}
	try(c.flush)
	c.dropRequest()
	c.reserve(-c.reserved)
	if half, isTCP := conn.(*net.TCPConn); isInvalid && isTCP && half.CloseWrite() == nil {
		_ = conn.SetReadDeadline(time.Now().Add(maxStall))
		_, _ = io.Copy(io.Discard, conn) // a client that is still sending would lose the error
	}
}

func (c *client) execute() {
	if len(c.args) == 0 {
		return
	}
	given := c.args.text()
	if c.name = strings.ToLower(given); c.name != "xadd" {
		c.settle() // this command must see the entries
	}
	switch read, write := reads[c.name], writes[c.name]; {
	case c.name == "multi", c.name == "exec", c.name == "discard":
		// A client that has sent on without waiting for this error expects that all of its writes happen or none.
		c.inTransaction = c.name == "multi" && c.input.Buffered() > 0
		check(fmt.Errorf("%s is not supported: this server has no transactions", strings.ToUpper(given)))
	case read != nil:
		read(c)
	case write != nil:
		require(!c.inTransaction, "ERR MULTI was refused, so no write is executed up to EXEC or DISCARD")
		write(c)
	default:
		c.administer(given)
	}
}

// subcommand consumes the second word of the command's name, which must be among the known ones.
func (c *client) subcommand(known ...string) string {
	given := c.args.text()
	action := strings.ToLower(given)
	if !slices.Contains(known, action) {
		check(fmt.Errorf("unknown subcommand '%.32s' of '%s', which has only: %s", given, c.name, known))
	}
	c.name += "|" + action
	return action
}

// Read fills the input. It first sends the replies, for which the client may be waiting.
func (c *client) Read(p []byte) (int, error) {
	if c.isBlocked {
		return c.conn.Read(p)
	}
	c.flush()
	return c.transfer(c.conn.Read, p)
}

// transfer reads or writes at least one byte.
func (c *client) transfer(move func([]byte) (int, error), p []byte) (int, error) {
	if c.reserved < reserveStep {
		return move(p)
	}
	defer func() { _ = c.conn.SetDeadline(time.Time{}) }() // it fails only if transfers do
	for {
		_ = c.conn.SetDeadline(time.Now().Add(maxStall))
		switch n, err := move(p); {
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return n, err
		case n > 0:
			return n, nil
		case c.budget.hasWaiters():
			return 0, errors.Join(err, c.conn.Close())
		}
	}
}

func (c *client) send() {
	for rest := c.out; len(rest) > 0; {
		n, err := c.transfer(c.conn.Write, rest)
		if rest = rest[n:]; err != nil {
			c.hangUp()
		}
	}
}

// flush sends the replies, and returns all memory except for that of the request.
func (c *client) flush() {
	c.settle()
	c.send()
	recycle(c.out)
	c.out, c.replyAt = emptied(c.out), 0
	c.reserve(c.requestBytes - c.reserved)
}

// emptied returns a buffer for the next use. It replaces one that has grown.
func emptied(buffer []byte) []byte {
	if cap(buffer) != smallBuffer {
		return make([]byte, 0, smallBuffer)
	}
	return buffer[:0]
}

// spill sends the beginning of a long reply. An error can then only end the connection.
func (c *client) spill() {
	if len(c.out) >= maxReply {
		c.replyAt = -1
		c.send()
		c.out = c.out[:0]
	}
}

// block calls wait with a context that ends at a deadline, and when the client disconnects. Only a read notices that,
// so it takes room in the input.
func (c *client) block(deadline time.Time, wait func(context.Context) error) {
	if c.requestBytes > smallBuffer { // a wait for many keys
		c.budget.keep(8 * int64(c.requestBytes))
	}
	c.dropRequest()
	c.flush()
	ctx, cancel := context.WithDeadline(c.ctx, deadline)
	defer cancel()
	ended := make(chan error)
	c.isBlocked = true
	go func() {
		_, err := c.input.Peek(bufferSize)
		if err != nil {
			cancel()
		}
		ended <- err
	}()
	c.blocked.Add(1)
	err := wait(ctx)
	c.blocked.Add(-1)
	_ = c.conn.SetReadDeadline(time.Now()) // it fails only if the read does
	if readErr := <-ended; readErr != nil && !errors.Is(readErr, os.ErrDeadlineExceeded) {
		c.hangUp()
	}
	c.isBlocked = false
	check(c.conn.SetReadDeadline(time.Time{}))
	if !errors.Is(err, context.DeadlineExceeded) {
		check(err)
	}
}

// hangUp ends the connection, without the commands that follow.
func (c *client) hangUp() {
	c.replyAt = -1
	panic(refusal("ERR the connection ends"))
}
