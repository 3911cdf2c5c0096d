package s3

import (
	"os/exec"
	"regexp"
	"strings"
)

// A quote opens only at the start of a word or after an equals sign. Other quotes are ordinary characters, as in
// {"a":1} or o'brien, and so is one that is never closed.
const quotedText = `(?:"(?:\\.|[^"\\])*"|'[^']*')`

var (
	wordOrComment = regexp.MustCompile(`[#;].*|(?:=?` + quotedText + `|\S)(?:=` + quotedText + `|[^\s#;])*`)
	quotedPart    = regexp.MustCompile(`(?:^|=)` + quotedText)
	unescaper     = strings.NewReplacer(`\"`, `"`, `\\`, `\`)
)

// parseCommand returns the program and the arguments of a credential_process, or nothing if its line is blank.
//
// Source: "Sourcing credentials with an external process" in the user guide of the AWS CLI.
func parseCommand(line string) []string {
	words := splitWords(line)
	// Quotes around the whole line are those of a path with spaces, or they enclose a command with its arguments.
	if len(words) == 1 {
		if _, err := exec.LookPath(words[0]); err != nil {
			return splitWords(words[0])
		}
	}
	return words
}

// splitWords splits a line at the spaces outside of quotes, up to a comment.
func splitWords(line string) (words []string) {
	for _, word := range wordOrComment.FindAllString(line, -1) {
		if word[0] != '#' && word[0] != ';' {
			words = append(words, quotedPart.ReplaceAllStringFunc(word, unquote))
		}
	}
	return words
}

// unquote removes the quotes from a match of quotedPart.
func unquote(part string) string {
	at := strings.IndexAny(part, `"'`)
	text := part[at+1 : len(part)-1]
	if part[at] == '"' {
		text = unescaper.Replace(text)
	}
	return part[:at] + text
}
