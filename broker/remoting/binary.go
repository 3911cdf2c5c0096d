package remoting

import (
	"encoding/binary"
	"fmt"
	"math"
)

// The binary header, big-endian:
//
//	0  2  code              9  4  flag
//	2  1  language         13  4  length R of the remark, then R bytes
//	3  2  version        17+R  4  length E of the fields, then E bytes:
//	5  4  opaque                  { 2 length, name, 4 length, value } …
const binaryHeaderSize = 21

func decodeBinary(b []byte, c *Command) error {
	if len(b) < binaryHeaderSize {
		return fmt.Errorf("%w: binary header of %d bytes", ErrFrame, len(b))
	}
	be := binary.BigEndian
	*c = Command{
		Code: int32(int16(be.Uint16(b))), Language: Language(b[2]), Version: int32(int16(be.Uint16(b[3:]))),
		Opaque: int32(be.Uint32(b[5:])), Flag: int32(be.Uint32(b[9:])), Fields: c.Fields[:0], Encoding: Binary,
	}
	remark, rest, err := cutPrefixed(b[13:], 4)
	if err != nil {
		return err
	}
	c.Remark = string(remark)
	fields, _, err := cutPrefixed(rest, 4)
	for err == nil && len(fields) > 0 {
		var name, value []byte
		if name, fields, err = cutPrefixed(fields, 2); err == nil {
			value, fields, err = cutPrefixed(fields, 4)
		}
		if len(name) > math.MaxInt16 || len(c.Fields) >= maxFields {
			err = fmt.Errorf("%w: field %d of the header has a name of %d bytes", ErrFrame, len(c.Fields), len(name))
		}
		if err == nil {
			c.Fields.receive(name, value)
		}
	}
	return err
}

// cutPrefixed reads a value that follows its length, an integer of prefix bytes, and returns the bytes after it.
func cutPrefixed(b []byte, prefix int) (value, rest []byte, err error) {
	if len(b) < prefix {
		return nil, nil, fmt.Errorf("%w: incomplete binary header", ErrFrame)
	}
	n := int64(0)
	for _, c := range b[:prefix] {
		n = n<<8 | int64(c)
	}
	if b = b[prefix:]; n > int64(len(b)) {
		return nil, nil, fmt.Errorf("%w: a value in the binary header has %d bytes, %d are left", ErrFrame, n, len(b))
	}
	return b[:n], b[n:], nil
}

// canBinary reports whether the header can be encoded as Binary.
func (c *Command) canBinary() bool {
	for _, f := range c.Fields {
		if len(f.Name) > math.MaxInt16 {
			return false
		}
	}
	return c.Code == int32(int16(c.Code)) && c.Version == int32(int16(c.Version))
}

// appendBinary appends the encoded header.
func appendBinary(b []byte, c *Command) []byte {
	be := binary.BigEndian
	b = be.AppendUint16(b, uint16(c.Code))
	b = append(b, byte(c.Language))
	b = be.AppendUint16(b, uint16(c.Version))
	b = be.AppendUint32(b, uint32(c.Opaque))
	b = be.AppendUint32(b, uint32(c.Flag))
	b = append(be.AppendUint32(b, uint32(len(c.Remark))), c.Remark...)
	at := len(b)
	b = be.AppendUint32(b, 0)
	for _, f := range c.Fields {
		b = append(be.AppendUint16(b, uint16(len(f.Name))), f.Name...)
		b = append(be.AppendUint32(b, uint32(len(f.Value))), f.Value...)
	}
	be.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}
