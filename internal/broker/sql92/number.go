package sql92

import (
	"math"
	"strconv"
	"strings"
	"unicode"
)

// Numbers in properties have Java's syntax. It is checked here, also because the errors of strconv allocate.

func lower(letter byte) byte { return letter | 0x20 }
func isDigit(c byte) bool    { return '0' <= c && c <= '9' }
func isHex(c byte) bool      { return isDigit(c) || 'a' <= lower(c) && lower(c) <= 'f' }

// span returns the number of leading bytes that match.
func span(s string, matches func(byte) bool) (n int) {
	for n < len(s) && matches(s[n]) {
		n++
	}
	return n
}

func cutSign(s string) (rest string, sign int64) {
	if rest, ok := strings.CutPrefix(s, "-"); ok {
		return rest, -1
	}
	return strings.TrimPrefix(s, "+"), 1
}

// mantissaLen returns the length of the leading digits, with an optional point.
func mantissaLen(s string, digit func(byte) bool) int {
	n := span(s, digit)
	if n < len(s) && s[n] == '.' {
		if fraction := span(s[n+1:], digit); n+fraction > 0 {
			return n + 1 + fraction
		}
	}
	return n
}

// exponentLen returns the length of a leading exponent such as e-3.
func exponentLen(s string, letter byte) int {
	if s != "" && lower(s[0]) == letter {
		digits, _ := cutSign(s[1:])
		if n := span(digits, isDigit); n > 0 {
			return len(s) - len(digits) + n
		}
	}
	return 0
}

// parseInteger is Java's Long.valueOf, which accepts the digits of all scripts.
func parseInteger(s string) (n int64, ok bool) {
	s, sign := cutSign(s)
	for _, r := range s {
		d, ok := digitValue(r)
		if !ok || n < (math.MinInt64+d)/10 {
			return 0, false
		}
		n = n*10 - d // negative numbers have the larger range
	}
	return -sign * n, s != "" && (sign < 0 || n != math.MinInt64)
}

func digitValue(r rune) (int64, bool) {
	for _, digits := range unicode.Digit.R16 {
		if r <= rune(digits.Hi) {
			return int64(r) - int64(digits.Lo), r >= rune(digits.Lo)
		}
	}
	return 0, false
}

// parseFloat is Java's Double.valueOf.
func parseFloat(s string) (f float64, ok bool) {
	s, sign := cutSign(strings.TrimFunc(s, func(r rune) bool { return r <= ' ' }))
	switch s {
	case "NaN":
		return math.NaN(), true
	case "Infinity":
		return math.Inf(int(sign)), true
	}
	prefix, digit, letter := 0, isDigit, byte('e')
	if len(s) > 2 && s[0] == '0' && lower(s[1]) == 'x' {
		prefix, digit, letter = 2, isHex, 'p'
	}
	mantissa := mantissaLen(s[prefix:], digit)
	exponent := exponentLen(s[prefix+mantissa:], letter)
	n := prefix + mantissa + exponent
	if suffix := s[n:]; mantissa == 0 || prefix > 0 && exponent == 0 || len(suffix) > 1 || !strings.Contains("dDfF", suffix) {
		return 0, false
	}
	f, _ = strconv.ParseFloat(s[:n], 64) // infinite after an overflow, as in Java
	return float64(sign) * f, true
}
