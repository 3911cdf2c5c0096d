package fastjson

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
)

// SyntaxError is the error of a text that is no JSON, even with integer keys.
type SyntaxError struct {
	// Offset is the position of the invalid byte, or the length of a text that ends too early.
	Offset int64

	Cause string
}

func (e *SyntaxError) Error() string { return fmt.Sprintf("at byte %d: %s", e.Offset, e.Cause) }

// Standard converts src to standard JSON and appends it to dst. Integer keys get quotes. All other bytes stay the same,
// even in strings that are not UTF-8. dst and src must not overlap.
//
// If src is invalid, Standard returns dst and a [*SyntaxError]. Otherwise it has appended one valid JSON value, with
// the white space of src around it.
func Standard(dst, src []byte) ([]byte, error) {
	out := quoteKeys(dst, src)
	if err := json.Unmarshal(out[len(dst):], new(syntaxOnly)); err != nil {
		return dst, inSource(src, err)
	}
	return out[:len(out)-1], nil
}

// Unmarshal decodes a text in fastjson's dialect like [json.Unmarshal]. The error is a [*SyntaxError] or a
// [*json.UnmarshalTypeError]. Offsets are positions in data.
func Unmarshal(data []byte, v any) error {
	return inSource(data, json.Unmarshal(quoteKeys(nil, data), v))
}

// SourceOffset returns the position in src of the byte at offset n of the output of Standard. The position of an added
// quote is the beginning or end of its key.
func SourceOffset(src []byte, n int64) int64 {
	added := int64(0) // quotes before n
	for start, end := range keys(src) {
		if n <= int64(start)+added { // before the key, or its first quote
			break
		}
		if n <= int64(end)+added+1 { // in the key, or its second quote
			return n - added - 1
		}
		added += 2
	}
	return n - added
}

// quoteKeys appends src with quotes around the integer keys, and a line feed. After a complete text, that is white
// space. After an incomplete one it is the invalid byte, so that the offset in the error of encoding/json is right.
func quoteKeys(dst, src []byte) []byte {
	dst = slices.Grow(dst, len(src)+1)
	done := 0
	for start, end := range keys(src) {
		dst = append(dst, src[done:start]...)
		dst = append(dst, '"')
		dst = append(dst, src[start:end]...)
		dst = append(dst, '"')
		done = end
	}
	dst = append(dst, src[done:]...)
	return append(dst, '\n')
}

// syntaxOnly accepts any value. encoding/json checks the syntax of the whole text before it decodes.
type syntaxOnly struct{}

func (*syntaxOnly) UnmarshalJSON([]byte) error { return nil }

// inSource converts the offset in an error of encoding/json from the output of quoteKeys to src.
func inSource(src []byte, err error) error {
	var syntax *json.SyntaxError
	var value *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		at := SourceOffset(src, syntax.Offset-1) // it counts the wrong byte too
		if at >= int64(len(src)) {
			return &SyntaxError{int64(len(src)), "the text ends too early"}
		}
		return &SyntaxError{at, syntax.Error()}
	case errors.As(err, &value):
		moved := *value
		moved.Offset = SourceOffset(src, value.Offset)
		return &moved
	}
	return err
}

// keys yields the position [start, end) of each integer before a colon. Outside of strings a colon follows only a name,
// so the integer is a key without quotes, or the text is invalid anyway.
func keys(src []byte) iter.Seq2[int, int] {
	return func(yield func(start, end int) bool) {
		for i := 0; i < len(src); {
			switch c := src[i]; {
			case c == '"':
				i = stringEnd(src, i)
			case c == '-' || isDigit(c):
				end := i + 1
				for end < len(src) && isDigit(src[end]) {
					end++
				}
				if isDigit(src[end-1]) && beforeColon(src, end) && !yield(i, end) {
					return
				}
				i = end
			default:
				i++
			}
		}
	}
}

// stringEnd returns the offset after the string that begins at i; the end of the text if it is not closed.
func stringEnd(src []byte, i int) int {
	for i++; i < len(src); i++ {
		switch src[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(src)
}

func beforeColon(src []byte, i int) bool {
	for ; i < len(src); i++ {
		switch src[i] {
		case ' ', '\t', '\n', '\r':
		case ':':
			return true
		default:
			return false
		}
	}
	return false
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
