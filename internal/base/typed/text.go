package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Mark is the byte order mark in UTF-8. Editors of Windows write it at the start of a file.
const Mark = "\ufeff"

// DecodeText returns the content of a text file without a byte order mark. UTF-16 with a mark, which PowerShell writes,
// is converted to UTF-8. Data without a mark is returned as it is.
func DecodeText(data []byte) ([]byte, error) {
	if !IsUTF16(data) {
		return bytes.TrimPrefix(data, []byte(Mark)), nil
	}
	if len(data)%2 != 0 {
		return nil, errors.New("the text has the byte order mark of UTF-16 but an odd length; save it as UTF-8")
	}
	return io.ReadAll(NewTextReader(bytes.NewReader(data)))
}

// DecodeJSON decodes a file that an operator may have edited. An error has the line and column.
func DecodeJSON[T any](data []byte, to *T) error {
	text, err := DecodeText(data)
	if err != nil {
		return err
	}
	err = json.Unmarshal(text, to)
	var syntax *json.SyntaxError
	var value *json.UnmarshalTypeError
	switch { // both offsets include the last byte that was read
	case errors.As(err, &syntax):
		return fmt.Errorf("%s: %w", Position(text, syntax.Offset-1), err)
	case errors.As(err, &value):
		return fmt.Errorf("%s: %w", Position(text, value.Offset-1), err)
	}
	return err
}

// NewTextReader is DecodeText for a stream. Invalid UTF-16 becomes U+FFFD.
func NewTextReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// IsUTF16 reports whether data begins with a byte order mark of UTF-16.
func IsUTF16(data []byte) bool {
	return bytes.HasPrefix(data, []byte{0xff, 0xfe}) || bytes.HasPrefix(data, []byte{0xfe, 0xff})
}

// SourceOffset returns the position in data of the byte at an offset of text, which is the result of DecodeText.
func SourceOffset(data, text []byte, offset int64) int64 {
	if !IsUTF16(data) {
		return offset + int64(len(data)-len(text))
	}
	units := int64(1) // the mark
	for _, r := range string(text[:offset]) {
		units += int64(utf16.RuneLen(r))
	}
	return min(2*units, int64(len(data)))
}

// Position describes an offset of a text as an editor shows it: "line 3, column 7".
func Position(text []byte, offset int64) string {
	before := text[:min(max(offset, 0), int64(len(text)))]
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	return fmt.Sprintf("line %d, column %d", bytes.Count(before, []byte{'\n'})+1, utf8.RuneCount(line)+1)
}
