package main

import (
	"bufio"
	"bytes"
	"io"
	"strconv"

	"github.com/tidwall/redcon"
)

const (
	maxRequest = 8 << 20 // bytes of the words of one command
	maxWords   = 1 << 18
	maxLine    = 4 << 10 // bytes of an inline command; redcon takes memory that grows with their square
	wordCost   = 64      // bytes for a word, and for what a command makes of it
)

const badProtocol refusal = "ERR Protocol error: "

// request is the running command.
type request struct {
	input        *bufio.Reader
	name         string // as errors have it, such as "xgroup|create"
	args         arguments
	words        [16][]byte // the memory of args, if they fit
	text         []byte     // the memory of the last words
	requestBytes int        // that are reserved for it
}

// parse reads the next command. It reserves memory as the lengths arrive, which redcon's parser cannot do.
func (c *client) parse() {
	line := c.line()
	if line[0] != '*' {
		var err error
		require(line[0] != '$', badProtocol+"a command cannot begin with '$'")
		_, c.args, _, _, err = redcon.ReadNextCommand(bytes.Clone(line), nil)
		require(err == nil, badProtocol+"unbalanced quotes in request")
		return
	}
	count, left := length(line, '*', maxWords), maxRequest
	if c.args = c.words[:0]; count > len(c.words) {
		c.reserveForRequest(count * wordCost)
		c.args = make(arguments, 0, count)
	}
	for range count {
		n := length(c.line(), '$', left)
		if left -= n; n+2 > cap(c.text)-len(c.text) {
			c.reserveForRequest(n + smallBuffer)
			c.text = make([]byte, 0, n+smallBuffer)
		}
		word := c.text[len(c.text):][:n+2]
		must(io.ReadFull(c.input, word))
		require(string(word[n:]) == "\r\n", badProtocol+"invalid bulk length")
		c.text, c.args = c.text[:len(c.text)+n], append(c.args, word[:n])
	}
}

func (c *client) line() []byte {
	line, err := c.input.ReadSlice('\n')
	require(len(line) <= maxLine, badProtocol+"too big inline request")
	return must(line, err)
}

// length parses the line that begins an array or a string.
func length(line []byte, kind byte, limit int) int {
	n, err := strconv.Atoi(string(bytes.TrimSuffix(line[1:], []byte("\r\n"))))
	require(line[0] == kind && err == nil && n >= 0, badProtocol+"invalid length")
	require(n <= limit, badProtocol+"a command has more than 8 MiB or 262,144 words")
	return n
}

func (c *client) reserveForRequest(bytes int) {
	c.reserve(bytes)
	c.requestBytes += bytes
}

// dropRequest frees the words of the command.
func (c *client) dropRequest() {
	c.reserve(-c.requestBytes)
	c.args, c.words, c.text, c.requestBytes = nil, [16][]byte{}, emptied(c.text), 0
}
