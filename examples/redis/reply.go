package main

import (
	"slices"
	"strconv"
	"sync"

	"github.com/tidwall/redcon"
)

// mediumBuffer is the size of the buffers that replies share. Without them, a group takes 40 % more processor time for
// each entry (BenchmarkDrain).
const mediumBuffer = 128 << 10

var mediumBuffers = sync.Pool{New: func() any { return new([mediumBuffer]byte) }}

// room returns out with room for a value of n bytes. The next flush returns the memory that it reserves.
func (c *client) room(n int) []byte {
	if n += 32; n <= cap(c.out)-len(c.out) {
		return c.out
	}
	size, old := max(len(c.out)+max(n, min(len(c.out), maxReply/4)), mediumBuffer), c.out
	if c.reserve(size); size == mediumBuffer {
		c.out = append(mediumBuffers.Get().(*[mediumBuffer]byte)[:0], old...)
	} else {
		c.out = append(make([]byte, 0, size), old...)
	}
	c.reserve(min(smallBuffer-cap(old), 0))
	recycle(old)
	return c.out
}

func recycle(out []byte) {
	if cap(out) == mediumBuffer {
		mediumBuffers.Put((*[mediumBuffer]byte)(out[:mediumBuffer]))
	}
}

func (c *client) status(text string) { c.out = redcon.AppendString(c.room(len(text)), text) }
func (c *client) refuse(e refusal)   { c.out = redcon.AppendError(c.room(len(e)), string(e)) }
func (c *client) integer(n int64)    { c.out = redcon.AppendInt(c.room(0), n) }
func (c *client) array(n int)        { c.out = redcon.AppendArray(c.room(0), n) }

func (c *client) texts(all ...string) {
	for _, text := range all {
		c.out = redcon.AppendBulkString(c.room(len(text)), text)
	}
}

func (c *client) id(i id) {
	var buffer [41]byte
	text := strconv.AppendUint(append(strconv.AppendUint(buffer[:0], i.ms, 10), '-'), i.seq, 10)
	c.out = redcon.AppendBulk(c.room(len(text)), text)
}

// number appends a name with its value.
func (c *client) number(name string, n int64) {
	c.texts(name)
	c.integer(n)
}

// null appends a missing string for the kind '$', or a missing array for '*'.
func (c *client) null(kind byte) {
	if c.room(0); c.isRESP3 {
		c.out = append(c.out, "_\r\n"...)
	} else {
		c.out = append(c.out, kind, '-', '1', '\r', '\n')
	}
}

// entry appends an entry, whose fields are encoded already. An entry that is gone has none.
func (c *client) entry(i id, fields []byte) {
	c.array(2)
	c.id(i)
	if c.out = append(c.room(len(fields)), fields...); fields == nil {
		c.null('*')
	}
}

// enclose makes the n values from a position on an array for the kind '*', or n pairs a map for '%'.
func (c *client) enclose(at int, kind byte, n int64) {
	if kind == '%' && !c.isRESP3 {
		kind, n = '*', 2*n
	}
	c.out = slices.Insert(c.room(0), at, append(strconv.AppendInt([]byte{kind}, n, 10), '\r', '\n')...)
}
