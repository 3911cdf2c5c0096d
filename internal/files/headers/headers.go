// Package headers encodes the headers of a message as the value of one property.
//
// RocketMQ's brokers and clients decode properties as Java strings, and encode them again for each copy. So the value
// is UTF-8 without control characters, and neither begins nor ends with a space. It is a sequence of headers:
//
//	header = field [field] ";"      the name, and the value unless that is nil
//	field  = length ":" text        UTF-8 without control characters, unchanged
//	       | length "#" base64      any other bytes, in the standard alphabet without padding
//
// length is the decimal number of the bytes that follow its mark. "2:id3#AAE;4:none;" has the header id with the bytes
// 0 and 1, and the header none with a nil value.
//
// Any client can send the property, and a copy can shorten it. A reader therefore stops at the first malformed header.
package headers

import (
	"encoding/base64"
	"encoding/binary"
	"strconv"
	"unicode"
	"unicode/utf8"
	"unsafe"
)

// Property is the name of the property. RocketMQ has no such property.
const Property = "__HEADERS#"

const (
	textMark   = ':'
	binaryMark = '#'
	headerEnd  = ';'
)

var encoding = base64.RawStdEncoding

// Header is message.Header, whose package imports this one.
type Header interface {
	~struct {
		Name  string
		Value []byte
	}
}

type header struct {
	Name  string
	Value []byte
}

// Size returns the number of bytes that [Append] adds.
func Size[H Header](all []H) (n int) {
	for i := range all {
		h := header(all[i])
		n += fieldSize(bytesOf(h.Name)) + 1
		if h.Value != nil {
			n += fieldSize(h.Value)
		}
	}
	return n
}

// Append appends the value of the property.
func Append[H Header](dst []byte, all []H) []byte {
	for i := range all {
		h := header(all[i])
		dst = appendField(dst, bytesOf(h.Name))
		if h.Value != nil {
			dst = appendField(dst, h.Value)
		}
		dst = append(dst, headerEnd)
	}
	return dst
}

// bytesOf returns the bytes of a string for reading. A conversion would allocate for a name of more than 32 bytes.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

func fieldSize(field []byte) int {
	_, length := formOf(field)
	size := length + 2
	for ; length >= 10; length /= 10 {
		size++
	}
	return size
}

func appendField(dst, field []byte) []byte {
	mark, length := formOf(field)
	dst = append(strconv.AppendInt(dst, int64(length), 10), mark)
	if mark == binaryMark {
		return encoding.AppendEncode(dst, field)
	}
	return append(dst, field...)
}

// formOf returns the mark of a field, and the number of the bytes that follow it.
func formOf(field []byte) (mark byte, length int) {
	for i := 0; i < len(field); {
		if len(field)-i >= 8 && isPrintable(binary.LittleEndian.Uint64(field[i:])) {
			i += 8
			continue
		}
		if c := field[i]; c >= ' ' && c <= '~' {
			i++
			continue
		}
		r, size := utf8.DecodeRune(field[i:])
		if size == 1 || unicode.IsControl(r) { // a single byte is a control character, or no UTF-8
			return binaryMark, encoding.EncodedLen(len(field))
		}
		i += size
	}
	return textMark, len(field)
}

// isPrintable reports whether 8 bytes are all within ' ' and '~'. The subtraction sets the high bit of a lower byte,
// and the addition that of 0x7F. Each carries only from a byte that is not printable.
func isPrintable(word uint64) bool {
	const eachByte = 0x0101010101010101
	return (word|(word-' '*eachByte)|(word+eachByte))&(0x80*eachByte) == 0
}

// Next decodes the first header into buf, which is at least as long as encoded, and returns the bytes after it. name
// is nil at the end, and for a malformed header.
func Next(buf, encoded []byte) (name, value, rest []byte) {
	name, rest = nextField(buf, encoded)
	if len(rest) > 0 && rest[0] != headerEnd {
		value, rest = nextField(buf[len(name):], rest)
	}
	if len(rest) == 0 || rest[0] != headerEnd {
		return nil, nil, nil
	}
	return name, value, rest[1:]
}

// nextField decodes the first field into buf. Both results are nil if it is malformed.
func nextField(buf, encoded []byte) (field, rest []byte) {
	length, digits := 0, 0
	for _, c := range encoded {
		if c < '0' || c > '9' || length > len(encoded) {
			break
		}
		length, digits = 10*length+int(c-'0'), digits+1
	}
	end := digits + 1 + length
	if digits == 0 || end > len(encoded) {
		return nil, nil
	}
	switch stored := encoded[digits+1 : end]; encoded[digits] {
	case textMark:
		n := copy(buf, stored)
		return buf[:n:n], encoded[end:]
	case binaryMark:
		if n, err := encoding.Decode(buf, stored); err == nil {
			return buf[:n:n], encoded[end:]
		}
	}
	return nil, nil
}
