package settings

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// queue is the queue of warmlog.JournalTopic with the records. Brokers keep that topic from clients.
const queue = work.SettingsQueue

// entry is the state of a topic, group or user.
type entry = catalog.RawEntry

// record is the body of a record, as JSON. A node writes and reads those of topics, too: see package catalog.
type record struct {
	Key
	Epoch  int64 `json:"epoch"`
	Before entry `json:"before,omitzero"`
	After  entry `json:"after,omitzero"`
	steps
	// Sealed is the encrypted record of a user. All other fields but the table are empty then.
	Sealed []byte `json:"sealed,omitempty"`
}

// origin is the place of a record in the history of the log.
type origin struct {
	Epoch int64 `json:"epoch"`
	End   int64 `json:"end"` // physical offset after the record
}

// Submitted is a batch that a master has appended.
type Submitted struct {
	End  int64                       // physical offset after one of its records
	Wait func(context.Context) error // until it is confirmed; may be called again after an error
}

// submission is a batch with the term of the store in which it was appended.
type submission struct {
	Submitted
	term int64
}

// submitter appends records in one batch. After an error, nothing was written.
type submitter func(ctx context.Context, term int64, records ...record) (Submitted, error)

// submit is the submitter of records that need no others in their batch.
func (l *Log) submit(ctx context.Context, term int64, records ...record) (Submitted, error) {
	batch, err := l.messagesOf(records)
	if err != nil {
		return Submitted{}, err
	}
	return l.submitAs(ctx, l.classOf(ctx, &records[0]), term, batch)
}

func (l *Log) submitAs(ctx context.Context, class work.Class, term int64, batch []*message.Message) (Submitted, error) {
	all, waitAs, err := l.parts.Submit(ctx, class, term, batch...)
	if err != nil {
		return Submitted{}, err
	}
	last := all[len(all)-1]
	wait := func(ctx context.Context) error { return waitAs(ctx, class) }
	return Submitted{last.PhysicalOffset + int64(last.Size), wait}, nil
}

// classOf returns which disk space a record may take. The store and the journal know more about a batch that deletes
// messages or leases.
func (l *Log) classOf(ctx context.Context, r *record) work.Class {
	switch {
	case r.After.Value != nil:
		return work.Class{Origin: work.Urgent}
	case r.Table == Groups && l.readsOldestSegment(ctx, r.Name):
		return work.Class{Origin: work.Passing}
	}
	return work.Class{Origin: work.Partial}
}

func (l *Log) messagesOf(records []record) (batch []*message.Message, err error) {
	for _, r := range records {
		r.Epoch = l.o.Replication.Epoch()
		body, err := l.encode(&r)
		if err != nil {
			return nil, err
		}
		batch = append(batch, &message.Message{Topic: warmlog.JournalTopic, QueueID: queue, Body: body})
	}
	return batch, nil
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
