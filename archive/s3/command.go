package s3

import (
	"os/exec"
	"regexp"
	"strings"
	"unicode"
)

var (
	quotedText = regexp.MustCompile(`^("(\\.|[^"\\])*"|'[^']*')`)
	unescaper  = strings.NewReplacer(`\"`, `"`, `\\`, `\`)
)

// parseCommand returns the program and the arguments of a credential_process. The value, which must not be blank, is
// the result of the INI parser. That parser removes quotes around a whole value, and cuts a comment at the first # or ;
// even within quotes. The verbatim text has had neither change.
//
// Source: "Sourcing credentials with an external process" in the user guide of the AWS CLI.
func parseCommand(value, verbatim string) []string {
	// The removed quotes were either those of a path with spaces, or they enclosed a command with its arguments.
	if _, err := exec.LookPath(value); err == nil {
		return []string{value}
	}
	words, closed := splitWords(value)
	if closed {
		return words
	}
	// The cut was within quotes, so the command goes on to the first comment outside of them.
	for end, r := range verbatim + "#" {
		if r != '#' && r != ';' {
			continue
		}
		if longer, closed := splitWords(verbatim[:end]); closed && len(longer) > 0 {
			return longer
		}
	}
	return words
}

// splitWords splits a line at the spaces outside of quotes, and reports whether all quotes are closed. A quote opens
// only at the start of a word or after an equals sign. Other quotes are ordinary characters, as in {"a":1} or o'brien,
// and so is one that is never closed.
func splitWords(line string) (words []string, closed bool) {
	closed = true
	word := ""
	for line = strings.TrimSpace(line); line != ""; {
		quoted := quotedText.FindString(line)
		if quoted == "" && strings.ContainsAny(line[:1], `"'`) {
			closed = false
		}
		word += unquote(quoted)
		line = line[len(quoted):]
		end := strings.IndexFunc(line, func(r rune) bool { return r == '=' || unicode.IsSpace(r) })
		if end < 0 {
			end = len(line)
		}
		word += line[:end]
		rest, hasValue := strings.CutPrefix(line[end:], "=")
		if hasValue {
			word += "="
		}
		line = strings.TrimSpace(rest)
		if !hasValue || line == "" || line != rest {
			words = append(words, word)
			word = ""
		}
	}
	return words, closed
}

// unquote returns the contents of a match of quotedText.
func unquote(quoted string) string {
	if quoted == "" {
		return ""
	}
	text := quoted[1 : len(quoted)-1]
	if quoted[0] == '"' {
		return unescaper.Replace(text)
	}
	return text
}
