// Package textfile reads text as editors save it, and describes a position in it as they show it.
package textfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Mark is the byte order mark in UTF-8. Editors of Windows write it at the start of a file.
const Mark = "\ufeff"

// Decode returns the content of a text file without a byte order mark. UTF-16 with a mark, which PowerShell writes, is
// converted to UTF-8, and its invalid characters become U+FFFD. All other bytes stay as they are, even invalid UTF-8.
func Decode(data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	// The decoder would silently end a password or a setting with U+FFFD.
	if isConverted := !bytes.HasSuffix(data, text); isConverted && len(data)%2 != 0 {
		return nil, errors.New("the text has the byte order mark of UTF-16 but an odd length; save it as UTF-8")
	}
	return text, err
}

// DecodeJSON decodes a file that an operator may have edited. An error has the line and column.
func DecodeJSON[T any](data []byte, to *T) error {
	text, err := Decode(data)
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

// NewReader is Decode for a stream. It returns nothing before the stream has three bytes or has ended.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// Position describes an offset of a text as an editor shows it: "line 3, column 7".
func Position(text []byte, offset int64) string {
	before := text[:min(max(offset, 0), int64(len(text)))]
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	return fmt.Sprintf("line %d, column %d", bytes.Count(before, []byte{'\n'})+1, utf8.RuneCount(line)+1)
}
