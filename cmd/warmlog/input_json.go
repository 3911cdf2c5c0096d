package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
)

// lineJSON is an input line of append --json. It has all fields of messageJSON.
type lineJSON struct {
	Topic      *string            `json:"topic"`
	Queue      *int32             `json:"queue"`
	Tags       *string            `json:"tags"`
	Keys       *string            `json:"keys"`
	Properties map[string]*string `json:"properties"`
	Headers    []headerJSON       `json:"headers"`
	Body       *string            `json:"body"`
	BodyBase64 []byte             `json:"bodyBase64"`

	Flag           int32  `json:"flag"`
	SysFlag        int32  `json:"sysFlag"`
	BornTimestamp  int64  `json:"bornTimestamp"`
	BornHost       string `json:"bornHost"`
	ReconsumeTimes int32  `json:"reconsumeTimes"`

	// These fields describe the record that cat has printed. The copy gets its own values.
	QueueOffset    int64  `json:"queueOffset"`
	PhysicalOffset int64  `json:"physicalOffset"`
	Size           int32  `json:"size"`
	StoreTimestamp int64  `json:"storeTimestamp"`
	StoreHost      string `json:"storeHost"`
	BodyCRC        uint32 `json:"bodyCRC"`
	BodyLen        int    `json:"bodyLen"`
	BodySHA256     string `json:"bodySHA256"`
	MsgID          string `json:"msgId"`
}

// errJournal is the result of a line that cat has printed for a record of the journal.
var errJournal = errors.New("a record of the journal")

// errTableRecord is the result of a line that cat has printed for a record of a table.
var errTableRecord = errors.New("a record of a table")

// dropTopic is the command that leaves the place of a line of cat to the flags.
const dropTopic = `jq -c 'del(.topic, .queue)'`

// parseMessage sets the fields of m that a line specifies, and the body.
func parseMessage(m *message.Message, line []byte) error {
	l, err := parseLine(line)
	if err != nil {
		return fmt.Errorf("%w: %w", message.ErrInvalid, err)
	}
	given := m.Topic // by --topic
	set(&m.Topic, l.Topic)
	isCopy := l.MsgID != ""
	switch {
	case isCopy && m.Topic == warmlog.JournalTopic:
		return errJournal
	case isCopy && consumequeue.IsTable(m.Topic):
		return errTableRecord
	case isCopy && given != "" && m.Topic != given:
		// The user wants to move the message, as for a dead letter. Taking the flag for a default would double it.
		return fmt.Errorf("%w: cat has printed the line for topic %.300q, but --topic is %q; "+
			"to put its message there, pass the lines through %s; to keep its topic, omit --topic",
			message.ErrInvalid, m.Topic, given, dropTopic)
	case l.BodyLen > 0 && l.Body == nil && l.BodyBase64 == nil:
		return fmt.Errorf("%w: the line has bodyLen but no body; print it with cat --body", message.ErrInvalid)
	}
	if l.BornHost != "" {
		if m.BornHost, err = netip.ParseAddrPort(strings.TrimPrefix(l.BornHost, "/")); err != nil {
			return fmt.Errorf("%w: bornHost %q is not IP:PORT", message.ErrInvalid, l.BornHost)
		}
	}
	if m.Headers, err = parseHeaders(l.Headers); err != nil {
		return err
	}
	m.Flag, m.SysFlag, m.BornTimestamp, m.ReconsumeTimes = l.Flag, l.SysFlag, l.BornTimestamp, l.ReconsumeTimes
	set(&m.QueueID, l.Queue)
	set(&m.Tags, l.Tags)
	set(&m.Keys, l.Keys)
	m.Body = l.BodyBase64
	if l.Body != nil {
		m.Body = []byte(*l.Body)
		if m.SysFlag&message.SysFlagCompressed != 0 { // cat has decompressed it
			m.SysFlag &^= message.SysFlagCompressed | message.SysFlagCompressionMask
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.Properties)) {
		value := *l.Properties[name]
		repeats := name == message.PropKeys && value == m.Keys || name == message.PropTags && value == m.Tags
		isAssigned := isCopy && name == message.PropMultiQueueOffs // by the store
		if !repeats && !isAssigned && name != message.PropCRC {
			m.Properties = append(m.Properties, message.Property{Name: name, Value: value})
		}
	}
	return nil
}

func set[T any](to, value *T) {
	if value != nil {
		*to = *value
	}
}

func parseLine(line []byte) (*lineJSON, error) {
	if !utf8.Valid(line) { // else the decoder replaces the bytes
		return nil, errors.New("the line is not UTF-8; use bodyBase64 for binary bodies")
	}
	var l *lineJSON
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	err := d.Decode(&l)
	_, end := d.Token()
	if bytes.HasPrefix(bytes.TrimSpace(line), []byte("[")) {
		return nil, errors.New("the line must not be a JSON array; jq -c '.[]' puts each element on one line")
	}
	if wrong := (*json.UnmarshalTypeError)(nil); errors.As(err, &wrong) {
		return nil, fmt.Errorf("%s must not be a JSON %s", cmp.Or(wrong.Field, "the line"), wrong.Value)
	}
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, errors.New("the line ends within its JSON value; 'jq -c' puts each object on one line")
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case l == nil || !errors.Is(end, io.EOF):
		return nil, errors.New("the line must be one JSON object")
	case l.Body != nil && l.BodyBase64 != nil:
		return nil, errors.New("body and bodyBase64 are both set")
	}
	for name, value := range l.Properties {
		if value == nil {
			return nil, fmt.Errorf("property %q must not be null", name)
		}
	}
	return l, nil
}
