package store_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// A mistake in the options is an error that names the field.
func TestOpenNamesInvalidOptions(t *testing.T) {
	for field, o := range map[string]warmlog.Options{
		"SegmentSize":     {SegmentSize: -1},
		"MaxBody":         {MaxBody: -1},
		"MaxUnsynced":     {MaxUnsynced: -1},
		"Durability":      {Durability: 9},
		"Role":            {Role: 9},
		"ReadAheadBytes":  {ReadAheadBytes: -1},
		"DiskBytes":       {Limits: getmessage.Limits{DiskBytes: -1}},
		"Retention":       {Retention: warmlog.Retention{MaxAge: -time.Second}},
		"Readers":         {Retention: warmlog.Retention{KeepUnread: true}},
		"DelayLevels[1]":  {DelayLevels: []time.Duration{1, -1}},
		"Options.Memory:": func() (o warmlog.Options) { o.Memory.Ratio = 99; return o }(),
	} {
		if _, err := warmlog.Open(t.TempDir(), o); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("%s: %v", field, err)
		}
	}
}

// Missing arguments are errors, or have a meaning, and do not end the process.
func TestMissingArgumentsDoNotPanic(t *testing.T) {
	ctx := context.Background()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	valid := &message.Message{Topic: "orders"}
	if _, err := s.Put(ctx, warmlog.PutOptions{}, valid, nil); !errors.Is(err, warmlog.ErrInvalid) {
		t.Errorf("nil message: %v", err)
	}
	if _, err := s.Put(ctx, warmlog.PutOptions{Durability: 9}, valid); !errors.Is(err, warmlog.ErrInvalid) {
		t.Errorf("unknown durability: %v", err)
	}
	parts.Of(s).AppendAsync(&message.Message{Topic: "orders"}, true, nil)
	if err := s.Get(ctx, nil, new(getmessage.Batch)); err == nil {
		t.Error("Get accepts no request")
	}
	if err := s.Pull(ctx, nil, new(getmessage.Batch)); err == nil {
		t.Error("Pull accepts no request")
	}
	// No message can arrive, so Pull must not wait.
	if err := s.Pull(ctx, &getmessage.Request{Topic: "orders", QueueID: -1}, new(getmessage.Batch)); !errors.Is(err, warmlog.ErrUnknownQueue) {
		t.Errorf("negative queue: %v", err)
	}
	must(t, s.Close()) // completes the asynchronous append
}
