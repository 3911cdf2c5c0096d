package tables

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/warmlog/warmlog/internal/base/fastjson"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/message"
)

// Members is a JSON object with the unknown members of a table, such as those of a newer RocketMQ. They are written
// again with the table. nil if there are none.
type Members json.RawMessage

// cursor decodes a JSON text from front to end. The text is valid JSON. encoding/json would accept duplicate names,
// names in any case and null for 0, and so lose entries without an error.
//
// Each method that reads a value consumes exactly one, with the white space before it. After an error the cursor must
// not be used.
type cursor struct {
	file string
	src  []byte // content of the file, for the positions in errors
	text []byte // src as standard JSON
	at   int    // next byte of text

	skipped   int   // invalid entries that were ignored
	skippedAt int64 // position of the first of them in src
}

func newCursor(file string, src []byte) (*cursor, error) {
	text, err := fastjson.Standard(nil, src)
	if err != nil {
		var syntax *fastjson.SyntaxError
		if !errors.As(err, &syntax) {
			return nil, &message.CorruptionError{File: file, Err: fmt.Errorf("%w: %w", ErrNotJSON, err)}
		}
		return nil, &message.CorruptionError{File: file, Offset: syntax.Offset, Err: fmt.Errorf("%w: %s", ErrNotJSON, syntax.Cause)}
	}
	return &cursor{file: file, src: src, text: text}, nil
}

// fault returns the error for a byte of text.
func (c *cursor) fault(at int, format string, args ...any) error {
	return &message.CorruptionError{
		File: c.file, Offset: fastjson.SourceOffset(c.src, int64(at)),
		Err: fmt.Errorf("%w: %s", ErrContent, fmt.Sprintf(format, args...)),
	}
}

// wrong returns the error for a value of another type.
func (c *cursor) wrong(wanted string) error {
	c.peek()
	at := c.at
	return c.fault(at, "%s should stand here, not %s", wanted, clip(c.raw()))
}

func (c *cursor) twice(name string, at int) error {
	return c.fault(at, "%s comes twice", clip(name))
}

// clip quotes a part of the file for an error.
func clip[T ~string | ~[]byte](s T) string {
	const limit = 64
	if len(s) <= limit {
		return strconv.Quote(string(s))
	}
	return strconv.Quote(string(s[:limit])) + "…"
}

// skip counts an entry at a byte of text that is ignored.
func (c *cursor) skip(at int) {
	if c.skipped == 0 {
		c.skippedAt = fastjson.SourceOffset(c.src, int64(at))
	}
	c.skipped++
}

// peek skips white space and returns the next byte.
func (c *cursor) peek() byte {
	for ; c.at < len(c.text); c.at++ {
		switch b := c.text[c.at]; b {
		case ' ', '\t', '\n', '\r':
		default:
			return b
		}
	}
	return 0
}

// entries reads an object. It calls entry for each name, which begins at byte at of text. entry reads the value, and
// checks that the name is new.
func (c *cursor) entries(entry func(name string, at int) error) error {
	if c.peek() != '{' {
		return c.wrong("an object")
	}
	c.at++
	for c.peek() != '}' {
		if c.text[c.at] == ',' {
			c.at++
			c.peek()
		}
		at := c.at
		name, err := c.string()
		if err != nil {
			return err
		}
		// fastjson 1 writes an object that it has written before as a reference. RocketMQ's tables have none.
		if name == "$ref" {
			return c.fault(at, "fastjson's reference to another value is not read")
		}
		c.peek()
		c.at++ // the colon
		if err := entry(name, at); err != nil {
			return err
		}
	}
	c.at++
	return nil
}

// fields reads an object with a fixed set of members. A member that is null counts as absent.
func (c *cursor) fields(member func(name string, at int) error) error {
	seen := make(map[string]bool)
	return c.entries(func(name string, at int) error {
		if name == layout.ChecksumMember { // it holds only for this text, so no table keeps it
			c.raw()
			return nil
		}
		if seen[name] {
			return c.twice(name, at)
		}
		seen[name] = true
		if c.peek() == 'n' {
			c.raw()
			return nil
		}
		return member(name, at)
	})
}

// table reads an object into a map. value reads the value of a name.
func table[K ~string, V any](c *cursor, dst *map[K]V, value func(name K, at int) (V, error)) error {
	m := make(map[K]V)
	*dst = m
	return c.entries(func(name string, at int) error {
		if _, ok := m[K(name)]; ok {
			return c.twice(name, at)
		}
		v, err := value(K(name), at)
		m[K(name)] = v
		return err
	})
}

// strings reads an object of strings.
func (c *cursor) strings(dst *map[string]string) error {
	return table(c, dst, func(string, int) (string, error) { return c.string() })
}

// integers reads an object whose names are 32-bit integers and whose values are integers.
func (c *cursor) integers(entry func(key int32, value int64, at int) error) error {
	return c.entries(func(name string, at int) error {
		key, err := c.parseInteger(name, at, math.MinInt32, math.MaxInt32)
		if err != nil {
			return err
		}
		var value int64
		if err := c.int64(&value, math.MinInt64); err != nil {
			return err
		}
		return entry(int32(key), value, at)
	})
}

// keep adds an unknown member to rest. Its name begins at a byte of text.
func (c *cursor) keep(rest *Members, at int) error {
	c.raw()
	if member := c.text[at:c.at]; *rest == nil {
		*rest = slices.Concat(Members("{"), member, []byte("}"))
	} else {
		(*rest)[len(*rest)-1] = ','
		*rest = append(append(*rest, member...), '}')
	}
	return nil
}

// raw reads any value.
func (c *cursor) raw() []byte {
	first := c.peek()
	start, depth := c.at, 0
	for c.at < len(c.text) {
		switch c.text[c.at] {
		case '"':
			c.skipString()
			if first == '"' {
				return c.text[start:c.at]
			}
			continue
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 { // of the object or array around the value
				return c.text[start:c.at]
			}
			if depth--; depth == 0 {
				c.at++
				return c.text[start:c.at]
			}
		case ',', ' ', '\t', '\n', '\r':
			if depth == 0 {
				return c.text[start:c.at]
			}
		}
		c.at++
	}
	return c.text[start:]
}

func (c *cursor) skipString() {
	for c.at++; c.text[c.at] != '"'; c.at++ {
		if c.text[c.at] == '\\' {
			c.at++
		}
	}
	c.at++
}

// parseInteger parses an integer between low and high as Java writes it: no plus, no leading zero, no fraction, no
// exponent.
func (c *cursor) parseInteger(digits string, at int, low, high int64) (int64, error) {
	n, err := strconv.ParseInt(digits, 10, 64)
	var buf [20]byte
	switch {
	case errors.Is(err, strconv.ErrRange) || err == nil && (n < low || n > high):
		return 0, c.fault(at, "%s is not within %d and %d", clip(digits), low, high)
	case err != nil || string(strconv.AppendInt(buf[:0], n, 10)) != digits:
		return 0, c.fault(at, "an integer should stand here, not %s", clip(digits))
	}
	return n, nil
}

func (c *cursor) int64(dst *int64, low int64) (err error) {
	if b := c.peek(); b != '-' && (b < '0' || b > '9') {
		return c.wrong("an integer")
	}
	at := c.at
	*dst, err = c.parseInteger(string(c.raw()), at, low, math.MaxInt64)
	return err
}

func (c *cursor) int32(dst *int32, low int32) error {
	c.peek()
	at := c.at
	var n int64
	if err := c.int64(&n, int64(low)); err != nil {
		return err
	}
	if n > math.MaxInt32 {
		return c.fault(at, "%d is not within %d and %d", n, low, math.MaxInt32)
	}
	*dst = int32(n)
	return nil
}

func (c *cursor) bool(dst *bool) error {
	switch c.peek() {
	case 't':
		*dst = true
	case 'f':
		*dst = false
	default:
		return c.wrong("true or false")
	}
	c.raw()
	return nil
}

func (c *cursor) string() (s string, err error) {
	if c.peek() != '"' {
		return "", c.wrong("a string")
	}
	at := c.at
	raw := c.raw()
	if !utf8.Valid(raw) { // RocketMQ writes UTF-8, and replacing invalid bytes could make two names equal
		return "", c.fault(at, "%s is not UTF-8", clip(raw))
	}
	if bytes.IndexByte(raw, '\\') < 0 {
		return string(raw[1 : len(raw)-1]), nil
	}
	if err := json.Unmarshal(raw, &s); err != nil {
		return "", c.fault(at, "%v", err)
	}
	return s, nil
}

// named reads the name of an entry that is repeated in its value.
func (c *cursor) named(want string) error {
	c.peek()
	at := c.at
	name, err := c.string()
	if err == nil && name != want {
		err = c.fault(at, "the entry %s calls itself %s", clip(want), clip(name))
	}
	return err
}
