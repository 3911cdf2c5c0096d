package model_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/schedule"
)

// eventKind says what has happened. A call that a kill can interrupt has one event before it and one after it.
type eventKind string

const (
	stepBegins eventKind = "step"     // Step, Text
	noted      eventKind = "note"     // Text: a line of the store's log, or an error that the rules allow
	killed     eventKind = "kill"     // the process ends
	ended      eventKind = "end"      // the run is complete
	opening    eventKind = "opening"  // Limits are those of Open
	recovered  eventKind = "opened"   // the model has all records of the opened log, which begins at Physical
	attached   eventKind = "attached" // scheduler and groups are open
	limited    eventKind = "limiting" // Limits will be set
	retaining  eventKind = "retain"   // Retain will be called; the log begins at Physical
	retained   eventKind = "retained" // Retain has returned: no run has earlier findings; OK: the disk has space
	clockSet   eventKind = "clock"    // Time is the right time, and Skew the error of the clock
	outlived   eventKind = "outlived" // the records below Physical must count as older than Age by now
	crowded    eventKind = "crowding" // another file will take the free space
	cleared    eventKind = "cleared"  // that file is removed
	filled     eventKind = "full"     // producers have filled the disk, and were refused
	drained    eventKind = "drained"  // they are accepted again
	copied     eventKind = "snapshot" // a snapshot was checked

	offered    eventKind = "offer"      // Offers will be appended together
	accepted   eventKind = "accept"     // the last offers; with the Timer of a timer; Originals and Window of retries
	refused    eventKind = "refuse"     // the last offers
	stored     eventKind = "record"     // the log has a Record
	cancelling eventKind = "cancelling" // ID
	cancelled  eventKind = "cancel"     // ID, OK
	deleting   eventKind = "deleting"   // Queue.Topic
	deleted    eventKind = "delete"     // Queue.Topic, OK
	expiring   eventKind = "expiring"   // Expiry
	expired    eventKind = "expired"    // Expiry, without the state of the store
	trimming   eventKind = "trimming"   // Queue, below Offsets[0]
	trimmed    eventKind = "trim"       // the same: Trim has succeeded

	leased eventKind = "lease"  // Group, Queue, Offsets; Lost, which may be repeated unless OK
	begun  eventKind = "begun"  // Group, Queue: the position at Offsets[0] is durable
	acking eventKind = "acking" // Group, Queue, Offsets
	acked  eventKind = "ack"    // the same, and OK; InMemory
	saved  eventKind = "saved"  // the log has all acknowledgements
)

// event is a line of the history. Times are in ms since 1970.
type event struct {
	Kind    eventKind
	Step    int           `json:",omitzero"`
	Text    string        `json:",omitzero"`
	OK      bool          `json:",omitzero"`
	Limits  limits        `json:",omitzero"`
	Time    int64         `json:",omitzero"`
	Skew    time.Duration `json:",omitzero"`
	Offers  []offer       `json:",omitzero"`
	ID      workID        `json:",omitzero"`
	Timer   schedule.ID   `json:",omitzero"`
	Record  *record       `json:",omitzero"`
	Expiry  *expiry       `json:",omitzero"`
	Group   int           `json:",omitzero"` // index in config.Groups
	Queue   queueName     `json:",omitzero"`
	Offsets []int64       `json:",omitzero"`
	Lost    int64         `json:",omitzero"`
	// InMemory is set if the store has the condition ProgressUnsaved.
	InMemory bool          `json:",omitzero"`
	Physical int64         `json:",omitzero"`
	Age      time.Duration `json:",omitzero"`
	// Originals has the physical offsets that the store has returned for duplicates.
	Originals map[workID]int64 `json:",omitzero"`
	// Window is the one of Stats().Deduplication.
	Window time.Duration `json:",omitzero"`
}

// workID identifies a message of a producer, and is a part of its body. The first one is 1.
type workID int64

type queueName struct {
	Topic string
	ID    int32 `json:",omitzero"`
}

func (q queueName) String() string { return fmt.Sprintf("%s/%d", q.Topic, q.ID) }

// offer is a message of a producer.
type offer struct {
	ID    workID
	Queue queueName
	Body  int           // bytes
	Due   int64         `json:",omitzero"` // 0: the message does not wait
	Delay time.Duration `json:",omitzero"`
	Level int           `json:",omitzero"` // 0: it has no delay level
	Key   workID        `json:",omitzero"` // its unique key is the ID of the first offer with it; 0: none
}

func (o offer) isRetry() bool { return o.Key != 0 && o.Key != o.ID }

// record is a record of the log.
type record struct {
	ID       workID `json:",omitzero"` // 0: its body is not that of a producer
	Queue    queueName
	Offset   int64 // in the queue
	Physical int64
	Size     int64
	Time     int64
	Points   []trim.Point `json:",omitzero"` // of a trim record
}

// expiry is a call of an event of retention, with the state of the store at that time.
type expiry struct {
	warmlog.Expired
	End       int64 // of the log
	Used, All int64 // bytes of the disk
}

// readHistory returns the events of a file. It removes a last line that a kill has torn.
func readHistory(path string) ([]event, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text = text[:bytes.LastIndexByte(text, '\n')+1]
	var all []event
	for line := range bytes.Lines(text) {
		var e event
		if err := json.Unmarshal(line, &e); err != nil {
			return nil, fmt.Errorf("%s: line %d: %w", path, len(all)+1, err)
		}
		all = append(all, e)
	}
	return all, os.Truncate(path, int64(len(text)))
}
