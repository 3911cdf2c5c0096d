package typed

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// sizePrefixes are the first letters of the units: 1024, 1024², and so on.
const sizePrefixes = "KMGTPE"

var sizeWithUnit = regexp.MustCompile(`^(\d+(?:\.\d+)?|\.\d+)\s*(?:([` + sizePrefixes + `])I?B?|B|BYTES?)$`)

// ParseSize returns the bytes of a size. A size is an integer in Go's syntax, or a decimal number with a unit in any
// case: 4g, 1GiB, 512 MB, 1.5G. All units are powers of 1024, as in the options of a JVM: 1k, 1KB and 1KiB are 1024
// bytes. A fraction of a byte is dropped.
//
// docker/go-units does not fit: it computes with floats, so it rounds large sizes and overflows without an error.
func ParseSize(text string) (int64, error) {
	text = strings.TrimSpace(text)
	n, err := strconv.ParseInt(text, 0, 64)
	if err == nil {
		return n, nil
	}
	match := sizeWithUnit.FindStringSubmatch(strings.ToUpper(text))
	if match == nil && errors.Is(err, strconv.ErrRange) {
		return 0, fmt.Errorf("size %q is too large", text)
	}
	if match == nil || match[2] == "" && strings.Contains(match[1], ".") {
		return 0, fmt.Errorf("%q is not a size such as 4096, 64k, 512MiB or 1.5G", text)
	}
	number, _ := new(big.Rat).SetString(match[1]) // the pattern allows only decimal numbers
	bytes := new(big.Int).Set(number.Num())
	if prefix := match[2]; prefix != "" {
		bytes.Lsh(bytes, 10*uint(strings.Index(sizePrefixes, prefix)+1))
	}
	if !bytes.Quo(bytes, number.Denom()).IsInt64() {
		return 0, fmt.Errorf("size %q is too large", text)
	}
	return bytes.Int64(), nil
}

// ParseRate returns the bytes per second of a size that may end with /s: 50MB, 50MiB/s. It is not negative.
func ParseRate(text string) (int64, error) {
	size := strings.TrimSuffix(strings.ToLower(strings.TrimSpace(text)), "/s")
	n, err := ParseSize(size)
	// A fraction of a byte must not become 0, which is no limit.
	if err != nil || n < 0 || n == 0 && strings.ContainsAny(size, "123456789") {
		return 0, fmt.Errorf("%q is not a rate in bytes a second such as 50MB, 1.5GiB/s, or 0 for no limit", text)
	}
	return n, nil
}

// FormatSize returns a size in the largest unit that divides it, such as 512MiB. ParseSize returns the same size.
func FormatSize(n int64) string {
	unit := ""
	for _, prefix := range sizePrefixes {
		if n <= 0 || n%1024 != 0 {
			break
		}
		n, unit = n/1024, string(prefix)+"iB"
	}
	return strconv.FormatInt(n, 10) + unit
}
