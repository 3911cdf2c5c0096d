package sql92

import (
	"fmt"
	"strings"
)

// Tokens with a variable text. The token of a keyword or an operator is its text in upper case.
const (
	tokenEnd     = "the end"
	tokenName    = "a name"
	tokenString  = "a string"
	tokenInteger = "an integer"
	tokenFloat   = "a number"
)

var keywords = []string{"AND", "OR", "NOT", "IS", "IN", "NULL", "TRUE", "FALSE", "BETWEEN", "CONTAINS", "STARTSWITH", "ENDSWITH"}

// scanner splits a condition into tokens. After an error the token is tokenEnd.
type scanner struct {
	source     string
	token      string
	start, end int // of the token in source
	err        error
}

func (s *scanner) text() string { return s.source[s.start:s.end] }

func (s *scanner) fail(format string, args ...any) {
	if s.err == nil {
		s.err = fmt.Errorf("offset %d: %w", s.start, fmt.Errorf(format, args...))
	}
	s.token, s.start, s.end = tokenEnd, len(s.source), len(s.source)
}

// accept consumes the current token if it is the given one.
func (s *scanner) accept(token string) bool {
	if s.token != token {
		return false
	}
	s.next()
	return true
}

func (s *scanner) expect(token string) {
	if !s.accept(token) {
		s.fail("expected %s, found %s", token, s.token)
	}
}

func (s *scanner) next() {
	rest := skipSpace(s.source[s.end:])
	token, n := firstToken(rest)
	s.start = len(s.source) - len(rest)
	s.token, s.end = token, s.start+n
	if n == 0 && rest != "" {
		s.fail("invalid text %.20q", rest)
	}
}

// skipSpace removes leading white space and comments. Without a line end, -- is two signs.
func skipSpace(s string) string {
	for {
		s = strings.TrimLeft(s, " \t\n\r\f")
		switch {
		case strings.HasPrefix(s, "--") && strings.ContainsAny(s, "\n\r"):
			s = s[strings.IndexAny(s, "\n\r"):]
		case strings.HasPrefix(s, "/*") && strings.Contains(s[2:], "*/"):
			_, s, _ = strings.Cut(s[2:], "*/")
		default:
			return s
		}
	}
}

// firstToken returns the longest token at the start of s, and its length, which is 0 if there is none.
func firstToken(s string) (token string, n int) {
	whole, number := span(s, isDigit), mantissaLen(s, isDigit)
	if number > 0 {
		number += exponentLen(s[number:], 'e')
	}
	switch {
	case s == "":
		return tokenEnd, 0
	case number > whole:
		return tokenFloat, number
	case s[0] == '0':
		return tokenInteger, 1
	case whole > 0:
		if whole < len(s) && lower(s[whole]) == 'l' {
			whole++
		}
		return tokenInteger, whole
	case s[0] == '\'':
		for strings.HasPrefix(s[n:], "'") && strings.Contains(s[n+1:], "'") {
			n += strings.IndexByte(s[n+1:], '\'') + 2
		}
		return tokenString, n
	case strings.HasPrefix(s, "<>"), strings.HasPrefix(s, "<="), strings.HasPrefix(s, ">="):
		return s[:2], 2
	case strings.Contains("=<>(),+-", s[:1]):
		return s[:1], 1
	}
	n = span(s, func(c byte) bool { return isDigit(c) || c == '_' || c == '$' || 'a' <= lower(c) && lower(c) <= 'z' })
	for _, keyword := range keywords {
		if strings.EqualFold(s[:n], keyword) {
			return keyword, n
		}
	}
	return tokenName, n
}
