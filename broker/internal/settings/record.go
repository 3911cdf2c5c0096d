package settings

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// queue is the queue of warmlog.JournalTopic with the records. Brokers of all releases keep that topic from clients.
const queue = work.SettingsQueue

// entry is the state of a topic, group or user.
type entry struct {
	Value json.RawMessage `json:"value,omitempty"` // as in the file of its table; nil: it does not exist
	Stamp int64           `json:"stamp"`           // see progress.Configs
}

// step is the part that a record has in a deletion with Options.Purge.
type step string

const (
	begins step = "begins"
	ends   step = "ends" // changes no entry
)

// record is the body of a record, as JSON.
type record struct {
	Key
	Epoch  int64 `json:"epoch"`
	Before entry `json:"before,omitzero"`
	After  entry `json:"after,omitzero"`
	Step   step  `json:"step,omitempty"`
	// Progress is the [progress.Consumers.Deletion] after a deletion has ended.
	Progress int64 `json:"progress,omitempty"`
	// Sealed is the encrypted record of a user. All other fields but the table are empty then.
	Sealed []byte `json:"sealed,omitempty"`
}

// origin is the place of a record in the history of the log.
type origin struct {
	Epoch int64 `json:"epoch"`
	End   int64 `json:"end"` // physical offset after the record
}

// submission is a record that a master has appended.
type submission struct {
	record
	term, end int64
	wait      func(context.Context) error // until it is confirmed
}

// submit appends records as one batch, and returns the last. After an error, nothing was written.
func (l *Log) submit(ctx context.Context, term int64, records ...record) (*submission, error) {
	var last record
	var batch []*message.Message
	for _, last = range records {
		last.Epoch = l.o.Replication.Epoch()
		body, err := l.encode(&last)
		if err != nil {
			return nil, err
		}
		batch = append(batch, &message.Message{Topic: warmlog.JournalTopic, QueueID: queue, Body: body})
	}
	class := work.Class{Origin: l.originOf(&last)}
	all, waitAs, err := l.store.SubmitAs(ctx, class, term, warmlog.Ordinary, batch...)
	if err != nil {
		return nil, err
	}
	at := all[len(all)-1]
	wait := func(ctx context.Context) error { return waitAs(ctx, class) }
	return &submission{record: last, term: term, end: at.PhysicalOffset + int64(at.Size), wait: wait}, nil
}

// originOf returns which disk space a record may take. A deletion never needs the last of the reserve, because it can
// do without a record: see deleteWithoutRecord.
func (l *Log) originOf(r *record) work.Origin {
	if r.After.Value != nil {
		return work.Urgent
	}
	deletesQueues := r.Table == Topics && r.Step == begins && len(parts.Of(l.store.Store).Queues.IDs(r.Name)) > 0
	if deletesQueues {
		return work.Passing
	}
	return work.Partial
}

// encode returns the body of a record.
func (l *Log) encode(r *record) ([]byte, error) {
	body, err := json.Marshal(r)
	if err == nil && r.Table == Users {
		return json.Marshal(record{Key: Key{Table: Users}, Sealed: l.users.Seal(body)})
	}
	return body, err
}

var errNoUsers = errors.New("access control is not enabled at this broker")

// decode returns the content of a record.
func (l *Log) decode(body []byte) (r record, err error) {
	if err := json.Unmarshal(body, &r); err != nil {
		return r, err
	}
	switch r.Table {
	case Topics, Groups:
		return r, nil
	case Users:
		if l.users == nil {
			return r, errNoUsers
		}
		text, err := l.users.Unseal(r.Sealed)
		if err != nil {
			return r, fmt.Errorf("a broker with another administrator or password has changed a user: %w", err)
		}
		err = json.Unmarshal(text, &r)
		return r, err
	}
	return r, fmt.Errorf("unknown table %.20q", r.Table)
}
