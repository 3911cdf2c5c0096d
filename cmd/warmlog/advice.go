package main

import (
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/broker/advice"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/exposure"
)

// advise replaces the Go names in a text of a package with the flags of the running command.
func (a *app) advise(text string) string {
	if strings.Contains(text, exposure.ErrAccount.Error()) { // its remedies are flags of the server
		return advice.ForBroker(text)
	}
	return advice.ForCommand(text, a.hasFlag)
}

func (a *app) hasFlag(name string) bool {
	return a.running != nil && a.running.Flags().Lookup(name) != nil
}

// explain returns the text of an error for the user of the running command.
func (a *app) explain(err error) string {
	text := a.advise(errorText(err))
	var sizes []string
	for _, name := range []string{"segment-size", "queue-file-size"} {
		if a.running.Flags().Changed(name) {
			sizes = append(sizes, "--"+name)
		}
	}
	_, isCorrupt := asCorruption(err)
	switch {
	case errors.Is(err, warmlog.ErrInUse) && a.hasFlag("wait") && !a.running.Flags().Changed("wait"):
		text += "; to wait for it, set --wait"
	case errors.Is(err, layout.ErrFileSize) && !isCorrupt && sizes != nil:
		text += "; a store keeps its sizes: omit " + strings.Join(sizes, " and ")
	}
	return text
}

// advisingWriter applies advise to lines of a log or a status. Each Write must have whole lines.
type advisingWriter struct {
	advise func(string) string
	out    io.Writer
}

func (w advisingWriter) Write(lines []byte) (int, error) {
	if _, err := w.out.Write([]byte(w.advise(string(lines)))); err != nil {
		return 0, err
	}
	return len(lines), nil
}

// advisingHandler applies [advice.ForBroker] to the texts of a handler. Each Write must have whole lines.
func advisingHandler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(advisingResponse{w}, r) })
}

type advisingResponse struct{ http.ResponseWriter }

func (w advisingResponse) Write(lines []byte) (int, error) {
	return advisingWriter{advice.ForBroker, w.ResponseWriter}.Write(lines)
}
