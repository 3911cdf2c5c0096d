package purge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/readers"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	m.Run()
}

// fill appends a message to each of the first queues of orders, and returns their physical offsets.
func fill(t testing.TB, s *warmlog.Store, queues int) (offsets []int64) {
	t.Helper()
	for id := range queues {
		at, err := s.Append(t.Context(), &message.Message{Topic: "orders", QueueID: int32(id), Body: []byte("x")})
		storetest.Must(t, err)
		offsets = append(offsets, at.PhysicalOffset)
	}
	return offsets
}

func mustSelect(t testing.TB, s *warmlog.Store, r Request) *Purge {
	t.Helper()
	p, err := Select(t.Context(), s, r)
	storetest.Must(t, err)
	return p
}

func TestMessagesThatArriveAfterTheSelectionStay(t *testing.T) {
	future := int64(math.MaxInt64)
	for name, r := range map[string]Request{"all": {All: true}, "time": {Before: &future}} {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{})
		fill(t, s, 2)
		r.Topic, r.AllQueues = "orders", true
		p := mustSelect(t, s, r)
		fill(t, s, 3)
		if got := fmt.Sprint(p.Run(t.Context()).Queues); got != "[{0 1 1 2 []} {1 1 1 2 []}]" {
			t.Errorf("%s: the queues are %s", name, got)
		}
		for id := range int32(3) {
			if first, end, err := s.QueueBounds(t.Context(), "orders", id); end-first != 1 || err != nil {
				t.Errorf("%s: queue %d has the offsets %d to %d, error %v", name, id, first, end, err)
			}
		}
	}
}

func TestQueuesWaitTogetherUpToALimit(t *testing.T) {
	const queues = 5 * concurrency
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	fill(t, s, queues)
	var waiting atomic.Int64
	confirmed, results := make(chan struct{}), make(chan *Result, 1)
	parts.Of(s).SetReplicas(func() error { return nil }, func(ctx context.Context, _ int64) (int, error) {
		if n := waiting.Add(1); n > concurrency {
			t.Errorf("%d trims wait", n)
		}
		defer waiting.Add(-1)
		select {
		case <-confirmed:
			return 1, nil
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}, nil)
	p := mustSelect(t, s, Request{Topic: "orders", AllQueues: true, All: true})
	go func() { results <- p.Run(t.Context()) }()
	waitfor.Equal(t, "trims that wait for a slave", concurrency, waiting.Load)
	close(confirmed)
	if r := waitfor.Receive(t, "the result", results); r.Trimmed() != queues || r.Failure != "" {
		t.Errorf("%d messages, failure %q", r.Trimmed(), r.Failure)
	}
}

func TestAFailureEndsTheTrimsAndARepetitionCompletesThem(t *testing.T) {
	const queues, admitted = 5 * concurrency, 100
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	fill(t, s, queues)
	var waits atomic.Int64
	parts.Of(s).SetReplicas(func() error { return nil }, func(context.Context, int64) (int, error) {
		if waits.Add(1) > admitted {
			return 0, errors.New("the slave has left")
		}
		return 1, nil
	}, nil)
	request := Request{Topic: "orders", AllQueues: true, All: true}
	r := mustSelect(t, s, request).Run(t.Context())
	if len(r.Queues) != admitted || len(r.Failed) != queues-admitted || !strings.Contains(r.Failure, "has left") {
		t.Fatalf("%d queues are trimmed, and %d have failed: %s", len(r.Queues), len(r.Failed), r.Failure)
	}
	if n := waits.Load(); n > admitted+concurrency {
		t.Errorf("%d trims have waited for the slave", n)
	}
	wantEmpty := func(queues []Queue) {
		t.Helper()
		for _, q := range queues {
			if first, _, err := s.QueueBounds(t.Context(), "orders", q.ID); first != 1 || err != nil {
				t.Fatalf("queue %d begins at %d, error %v", q.ID, first, err)
			}
		}
	}
	wantEmpty(r.Queues)
	parts.Of(s).SetReplicas(nil, nil, nil)
	if r = mustSelect(t, s, request).Run(t.Context()); len(r.Queues) != queues {
		t.Errorf("the repetition fails for the queues %v: %s", r.Failed, r.Failure)
	}
	wantEmpty(r.Queues)
}

func TestACorruptQueueDoesNotKeepTheOthers(t *testing.T) {
	const queues, segmentSize = 5 * concurrency, 1 << 20
	dir := t.TempDir()
	s, err := warmlog.Open(dir, warmlog.Options{SegmentSize: segmentSize})
	storetest.Must(t, err)
	fill(t, s, queues)
	corrupt := slices.Concat(fill(t, s, 1), fill(t, s, 1))
	fill(t, s, queues)
	storetest.Must(t, s.Close())
	for _, offset := range corrupt {
		storetest.FlipInLog(t, dir, segmentSize, offset+4) // in the magic number
	}
	// Without the files of queue 0, nothing tells where the first corrupt message ends.
	storetest.Must(t, os.RemoveAll(filepath.Join(dir, "consumequeue", "orders", "0")))
	s, err = warmlog.Open(dir, warmlog.Options{})
	storetest.Must(t, err)
	defer s.Close()
	below := int64(2)
	r := mustSelect(t, s, Request{Topic: "orders", AllQueues: true, Below: &below}).Run(t.Context())
	if len(r.Queues) != queues-1 || fmt.Sprint(r.Failed) != "[0]" {
		t.Errorf("%d queues are trimmed, and %v have failed: %s", len(r.Queues), r.Failed, r.Failure)
	}
	if r := mustSelect(t, s, Request{Topic: "orders", AllQueues: true, All: true}).Run(t.Context()); r.Failed != nil {
		t.Errorf("the corrupt messages cannot be removed with all others: %s", r.Failure)
	}
}

func TestRequestsThatAreUnclearAreRefused(t *testing.T) {
	for body, want := range map[string]string{
		``:                         "EOF",
		`null`:                     "topic is missing",
		`{"topic":"T","all":true}`: "one of queue and allQueues",
		`{"topic":"T","queue":0,"allQueues":true,"all":true}`: "one of queue and allQueues",
		`{"topic":"T","queue":0}`:                             "one of below, before and all",
		`{"topic":"T","queue":0,"below":1,"all":true}`:        "one of below, before and all",
		`{"topic":"T","queue":-1,"all":true}`:                 "negative",
		`{"topic":"T","queue":4294967296,"all":true}`:         "int32",
		`{"topic":"T","queue":0,"all":true,"dryRun":"yes"}`:   "bool",
		`{"topic":"T","queue":0,"all":true,"tag":"a"}`:        "unknown field",
		`{"topic":"T","queue":0,"all":true}{"dryRun":true}`:   "continues",
		strings.Repeat(" ", maxRequest+1):                     "the limit is",
	} {
		if _, err := ParseRequest([]byte(body)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: %v, want %q", body, err, want)
		}
	}
}

func TestTheLargestResultFitsIntoAFrame(t *testing.T) {
	const queues, frame = 1 << 16, 16 << 20 // the limits of a broker
	var r Result
	for id := range int32(queues) {
		r.Queues = append(r.Queues, Queue{ID: id, Trimmed: 1e18, MinOffset: 1e18, MaxOffset: 1e18})
	}
	list := readers.List{}
	list.Add(readers.Node, work.Position{Group: strings.Repeat("g", 255), Topic: "orders"})
	r.AddUnread(list["orders"])
	body, err := json.Marshal(r)
	if err != nil || len(body) > frame || len(r.Notes) != 1 {
		t.Errorf("%d bytes with the notes %q, error %v", len(body), r.Notes, err)
	}
}
