package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/tidwall/redcon"
)

const (
	maxRequest = 8 << 20 // bytes of one command
	maxLine    = 4 << 10 // bytes of an inline command
	maxReply   = 4 << 20 // bytes that a reply collects in memory
	bufferSize = 32 << 10
)

var commands = map[string]func(*client){
	"XADD": (*client).xadd, "XTRIM": (*client).xtrim, "DEL": (*client).del,
	"XLEN": (*client).xlen, "XRANGE": (*client).xrange, "XREAD": (*client).xread,
	"XGROUP": (*client).xgroup, "XREADGROUP": (*client).xreadgroup, "XACK": (*client).xack,
	"XPENDING": (*client).xpending, "XAUTOCLAIM": (*client).xautoclaim,
}

// client is a connection. It uses redcon's parser and encoders, but not its server, which limits neither commands nor
// replies, and does not notice that a blocked client has gone.
type client struct {
	*server
	reply
	ctx           context.Context
	conn          net.Conn
	in            []byte    // received, and not yet executed
	words         [][]byte  // of the running command
	args          arguments // those of its words that it has not yet used
	additions     []addition
	bodies        []byte // of the additions
	replyAt       int    // where the reply of the running command begins in out; -1 once a part of it is sent
	inTransaction bool
}

// serveClient executes commands until the connection or ctx ends. The replies to a pipeline share one write.
func (s *server) serveClient(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	c := &client{server: s, ctx: ctx, conn: conn}
	last := try(func() {
		for {
			for !c.parse() {
				c.flush()
				check(c.receive())
			}
			c.replyAt = len(c.out)
			if refused := try(c.execute); refused != "" {
				require(c.replyAt >= 0, "ERR the reply is incomplete")
				c.out = c.out[:c.replyAt]
				c.settle()
				c.refuse(refused)
			}
			if len(c.out) >= bufferSize {
				c.flush()
			}
		}
	})
	if c.replyAt >= 0 && len(c.in) > 0 { // the input is invalid
		c.settle()
		c.refuse(last)
	}
	try(c.flush)
}

// parse takes the next command from the input, if that is complete.
func (c *client) parse() (isComplete bool) {
	// A command as a line of text takes redcon memory that grows with the square of its length.
	isLongLine := len(c.in) > maxLine && c.in[0] != '*' && !bytes.Contains(c.in[:maxLine], []byte("\n"))
	require(!isLongLine, "ERR Protocol error: the inline command is too long")
	var err error
	defer func() {
		require(recover() == nil, "ERR Protocol error: invalid length") // redcon indexes with negative and huge ones
		check(err)
	}()
	isComplete, c.words, _, c.in, err = redcon.ReadNextCommand(c.in, c.words)
	return isComplete
}

// receive adds to the input. It overwrites nothing, so the arguments of a running command stay valid.
func (c *client) receive() error {
	if len(c.in) >= maxRequest {
		return fmt.Errorf("a command has more than %d bytes", maxRequest)
	}
	if len(c.in) == cap(c.in) {
		c.in = append(make([]byte, 0, min(bufferSize+2*len(c.in), maxRequest)), c.in...)
	}
	n, err := c.conn.Read(c.in[len(c.in):cap(c.in)])
	c.in = c.in[:len(c.in)+n]
	return err
}

func (c *client) execute() {
	if c.args = c.words; len(c.args) == 0 {
		return
	}
	name := strings.ToUpper(c.args.text())
	if name != "XADD" {
		c.settle() // this command must see the entries
	}
	// Clients send a whole transaction before they read the first error.
	isInTransaction := c.inTransaction || name == "MULTI"
	c.inTransaction = isInTransaction && name != "EXEC" && name != "DISCARD"
	require(!isInTransaction, "ERR transactions are not supported: nothing from MULTI to EXEC is executed")
	if run := commands[name]; run != nil {
		run(c)
	} else {
		c.administer(name)
	}
}

// flush sends the replies.
func (c *client) flush() {
	if c.settle(); len(c.out) > 0 {
		must(c.conn.Write(c.out))
	}
	c.out, c.replyAt = emptied(c.out), 0
}

// emptied returns a buffer for the next use, unless it has grown large.
func emptied(buffer []byte) []byte {
	if cap(buffer) > 4*bufferSize {
		return nil
	}
	return buffer[:0]
}

// spill sends the beginning of a long reply. An error can then only end the connection.
func (c *client) spill() {
	if len(c.out) >= maxReply {
		c.replyAt = -1
		must(c.conn.Write(c.out))
		c.out = c.out[:0]
	}
}

// block calls wait with a context that ends at a deadline, and when the client disconnects. Only a read notices that.
func (c *client) block(deadline time.Time, wait func(context.Context) error) {
	c.flush()
	ctx, cancel := context.WithDeadline(c.ctx, deadline)
	defer cancel()
	ended := make(chan error)
	go func() {
		var err error
		for err == nil {
			err = c.receive()
		}
		cancel()
		ended <- err
	}()
	err := wait(ctx)
	_ = c.conn.SetReadDeadline(time.Now()) // it fails only if the read does
	if !errors.Is(<-ended, os.ErrDeadlineExceeded) {
		c.hangUp()
	}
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
