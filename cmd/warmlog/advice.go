package main

import (
	"errors"
	"io"
	"regexp"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// optionFlags has the flags that set an option of a package. A command has at most one of them.
var optionFlags = map[string][]string{
	"AcceptLoss":         {"accept-loss"},
	"Acks":               {"acks", "in-sync"},
	"Cluster":            {"cluster"},
	"DelayLevels":        {"delay-levels"},
	"Init":               {"init"},
	"Listen":             {"ha"},
	"LockWait":           {"wait"},
	"MaxBody":            {"max-message-size"},
	"Name":               {"name"},
	"QueueFileSize":      {"queue-file-size"},
	"ReadAheadBytes":     {"read-ahead-bytes"},
	"Replicas":           {"replica"},
	"Retention.MaxBytes": {"retention-bytes"},
	"SegmentSize":        {"segment-size"},
	"TTL":                {"lease-ttl"},
}

// optionName matches how errors name an option: "Options.Init", "Options.Users (--admin-file)", or "AcceptLoss".
var optionName = regexp.MustCompile(`\b(?:[a-z]+\.)?Options\.(\w+(?:\.\w+)*)(?: \(--([a-z-]+)\))?|\bAcceptLoss\b`)

// advise replaces the Go options in a text of a package with the flags of the running command.
func (a *app) advise(text string) string {
	return optionName.ReplaceAllStringFunc(text, func(match string) string {
		parts := optionName.FindStringSubmatch(match)
		option := parts[1]
		if option == "" {
			option = match
		}
		for _, flag := range append([]string{parts[2]}, optionFlags[option]...) {
			if a.hasFlag(flag) {
				return "--" + flag
			}
		}
		if option == "AcceptLoss" { // for the commands that only read
			return "'warmlog repair --accept-loss'"
		}
		return match
	})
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
	app *app
	out io.Writer
}

func (w advisingWriter) Write(lines []byte) (int, error) {
	if _, err := w.out.Write([]byte(w.app.advise(string(lines)))); err != nil {
		return 0, err
	}
	return len(lines), nil
}
