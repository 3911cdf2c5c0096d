package main

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/javatext"
	"github.com/warmlog/warmlog/message"
	"golang.org/x/term"
)

// messageJSON is a message as every command prints it.
type messageJSON struct {
	Topic          string            `json:"topic"`
	Queue          int32             `json:"queue"`
	QueueOffset    int64             `json:"queueOffset"`
	PhysicalOffset int64             `json:"physicalOffset"`
	Size           int32             `json:"size"`
	Flag           int32             `json:"flag"`
	SysFlag        int32             `json:"sysFlag"`
	BornTimestamp  int64             `json:"bornTimestamp"`
	StoreTimestamp int64             `json:"storeTimestamp"`
	BornHost       string            `json:"bornHost"`
	StoreHost      string            `json:"storeHost"`
	BodyCRC        uint32            `json:"bodyCRC"`
	BodyLen        int               `json:"bodyLen"`
	BodySHA256     string            `json:"bodySHA256"`
	Tags           *string           `json:"tags"`
	Keys           *string           `json:"keys"`
	MsgID          string            `json:"msgId"`
	Properties     map[string]string `json:"properties"`
	Headers        []headerJSON      `json:"headers,omitempty"`
	ReconsumeTimes int32             `json:"reconsumeTimes,omitempty"`
	Body           *string           `json:"body,omitempty"` // decompressed
	BodyBase64     *string           `json:"bodyBase64,omitempty"`
}

// messageLine copies a record.
func messageLine(v *message.View, body bodyFlags) *messageJSON {
	sum := sha256.Sum256(v.Body())
	m := &messageJSON{
		Topic: javatext.Decode(v.Topic()), Queue: v.QueueID(), QueueOffset: v.QueueOffset(),
		PhysicalOffset: v.PhysicalOffset(), Size: v.Size(), Flag: v.Flag(), SysFlag: v.SysFlag(),
		BornTimestamp: v.BornTimestamp(), StoreTimestamp: v.StoreTimestamp(),
		BornHost: javatext.Host(v.BornHost()), StoreHost: javatext.Host(v.StoreHost()),
		BodyCRC: v.BodyCRC(), BodyLen: len(v.Body()), BodySHA256: hex.EncodeToString(sum[:]), MsgID: v.ID(), Properties: v.Properties().Map(),
		ReconsumeTimes: v.ReconsumeTimes(),
	}
	if tags := v.Tags(); tags != nil {
		m.Tags = new(javatext.Decode(tags))
	}
	if keys := v.Keys(); keys != nil {
		m.Keys = new(javatext.Decode(keys))
	}
	showHeaders(m, v)
	body.show(m, v)
	return m
}

// corruptionJSON is a corruption as every command prints it.
type corruptionJSON struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	Kind   string `json:"kind"`
	Text   string `json:"text"`
}

func corruptionLine(c *message.CorruptionError) *corruptionJSON {
	return &corruptionJSON{c.File, c.Offset, message.KindName(c), c.Err.Error()}
}

// printCorruption prints a corruption as a result, or after a prefix as an error.
func (a *app) printCorruption(w io.Writer, prefix string, c *message.CorruptionError) {
	if a.json {
		_ = writeJSON(w, corruptionLine(c)) // a failed write shows at the flush
		return
	}
	printf(w, "%s%s at byte %d: %s: %s\n", prefix, printable(c.File), c.Offset, message.KindName(c),
		a.advise(errorText(c.Err)))
}

// corruption reports corrupt bytes on standard error.
func (a *app) corruption(c *message.CorruptionError) {
	a.flush()
	a.printCorruption(a.err, "corruption: ", c)
}

// asCorruption returns the corruption in an error.
func asCorruption(err error) (c *message.CorruptionError, ok bool) {
	ok = errors.As(err, &c)
	return c, ok
}

// note prints a remark on standard error.
func (a *app) note(text string) {
	a.flush()
	text = a.advise(text)
	if a.json {
		_ = writeJSON(a.err, map[string]string{"note": text})
		return
	}
	printf(a.err, "note: %s\n", escaped(text))
}

// flush keeps standard output and standard error in order.
func (a *app) flush() { _ = a.out.Flush() }

// writeJSON writes a value as one line.
func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(escapingWriter{w})
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// escapingWriter applies escapedJSON. Each Write must have whole characters.
type escapingWriter struct{ out io.Writer }

func (w escapingWriter) Write(text []byte) (int, error) {
	if _, err := w.out.Write(escapedJSON(text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// printf prints text. A failed write to standard output shows at the flush.
func printf(w io.Writer, format string, args ...any) { _, _ = fmt.Fprintf(w, format, args...) }

// printTable prints rows as JSON lines, or as a table below a head whose words are separated by tabs. Without a
// head, the rows continue a table.
func printTable[T any](a *app, head string, rows []T, cells func(T) []string) error {
	if a.json {
		for _, row := range rows {
			if err := writeJSON(a.out, row); err != nil {
				return err
			}
		}
		return nil
	}
	w := tabwriter.NewWriter(a.out, 0, 8, 2, ' ', 0)
	if head != "" {
		printf(w, "%s\n", head)
	}
	for _, row := range rows {
		line := cells(row)
		for i := range line {
			line[i] = printable(line[i])
		}
		printf(w, "%s\n", strings.Join(line, "\t"))
	}
	return w.Flush()
}

// deletedJSON is the result of a deletion.
type deletedJSON struct {
	Deleted string `json:"deleted"` // topic, group or user
	Name    string `json:"name"`
}

func (a *app) printDeleted(kind, name string) error {
	if a.json {
		return writeJSON(a.out, deletedJSON{kind, name})
	}
	printf(a.out, "deleted %s %s\n", kind, printable(name))
	return nil
}

// size formats a number of bytes.
func size(n int64) string {
	for i, unit := range []string{"GiB", "MiB", "KiB"} {
		if one := int64(1) << (30 - 10*i); n >= one {
			tenths := n/one*10 + n%one*10/one
			return strconv.FormatFloat(float64(tenths)/10, 'f', -1, 64) + " " + unit
		}
	}
	return fmt.Sprint(n, " bytes")
}

// plural returns a number with its noun.
func plural(n int, one, more string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", more)
}

// terminal returns the file of an output that is a terminal, else nil.
func terminal(out io.Writer) *os.File {
	if f, ok := out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

// bar is a progress bar on standard error. It appears after a second, and only on a terminal.
type bar struct {
	screen io.Writer // nil: there is no terminal
	began  time.Time
	phase  string
	bar    *progressbar.ProgressBar // nil: not visible
}

func (a *app) newBar() *bar {
	if a.errScreen == nil {
		return &bar{}
	}
	return &bar{screen: a.err, began: time.Now()}
}

func (b *bar) update(p warmlog.Progress) {
	if b.screen == nil || time.Since(b.began) < time.Second {
		return
	}
	if b.bar == nil || p.Phase != b.phase {
		b.finish()
		b.phase = p.Phase
		b.bar = progressbar.NewOptions64(p.Total, progressbar.OptionSetWriter(b.screen), progressbar.OptionSetDescription(p.Phase),
			progressbar.OptionShowBytes(true), progressbar.OptionThrottle(100*time.Millisecond), progressbar.OptionClearOnFinish())
	}
	_ = b.bar.Set64(p.Done) // the command continues without its terminal
}

func (b *bar) finish() {
	if b.bar != nil {
		_ = b.bar.Finish()
		b.bar = nil
	}
}
