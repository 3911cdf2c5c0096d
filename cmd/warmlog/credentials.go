package main

import (
	"fmt"
	"strings"

	"github.com/warmlog/warmlog/internal/base/textfile"
)

// maxCredentials limits the files with a secret or a login.
const maxCredentials = 64 << 10 // bytes

// readText returns the content of a text file without its byte order mark.
func readText(path string) ([]byte, error) {
	data, err := textfile.Read(path, maxCredentials)
	if err != nil {
		return nil, err
	}
	text, err := textfile.Decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// readLogin reads a file with USER:PASSWORD. An error does not show the content.
func readLogin(path string) (name, password string, err error) {
	text, err := readText(path)
	if err != nil {
		return "", "", err
	}
	line := strings.TrimSpace(string(text))
	name, password, ok := strings.Cut(line, ":")
	if !ok || strings.ContainsAny(line, "\r\n\x00") {
		return "", "", fmt.Errorf("%s does not contain USER:PASSWORD as one line of UTF-8", path)
	}
	return name, password, nil
}
