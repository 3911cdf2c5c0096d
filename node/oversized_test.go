package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

const (
	// oversize is the size of an oversized name or body, and maxRefusalBytes the memory that its refusal may take.
	oversize        = 8 << 20
	maxRefusalBytes = 1 << 20
	maxErrorBytes   = 4 << 10
)

// callee has all that takes messages, names and keys.
type callee struct {
	*member
	scheduler *schedule.Scheduler
	workers   *workqueue.Group
	lease     workqueue.Lease
}

func newCallee(t *testing.T) *callee {
	c := &callee{member: newMember(t, "a")}
	c.options.Store.SegmentSize, c.options.Store.Deduplication.Window = 16<<20, time.Hour
	c.open().fill("job", 1)
	var err error
	c.scheduler, err = schedule.Open(c.Store(), schedule.Options{})
	storetest.Must(t, err)
	c.workers, err = workqueue.Open(c.Store(), group, workqueue.Options{Topics: []string{topic}, AckWait: forever})
	storetest.Must(t, err)
	var b workqueue.Batch
	defer b.Release()
	storetest.Must(t, c.workers.Pull(t.Context(), 1, &b))
	c.lease = b.Leases[0]
	return c
}

// isCheap checks the memory and the error of a call, and returns the error.
func isCheap(t *testing.T, name string, call func() error) (err error) {
	t.Helper()
	spent := allocs.InProcess(t, func() { err = call() })
	if text := fmt.Sprint(err); spent.Bytes > maxRefusalBytes || len(text) > maxErrorBytes {
		t.Errorf("%s allocates %d bytes, and has an error of %d bytes: %.200q", name, spent.Bytes, len(text), text)
	}
	return err
}

func errorOf[V any](_ V, err error) error { return err }

func TestOversizedMessagesAreRefusedBeforeTheyAreCopied(t *testing.T) {
	long.WithoutRace(t)
	ctx, c, huge := t.Context(), newCallee(t), strings.Repeat("\x00", oversize)
	body, plain := []byte(huge), strings.Repeat("x", 30<<10)
	valid := &message.Message{Topic: topic, Body: body[:1<<20]}
	commit := &warmlog.Commit{Topic: topic, Group: "other", To: 1}
	for input, ms := range map[string][]*message.Message{
		"one body 200 times":       slices.Repeat([]*message.Message{valid}, 200),
		"one key 2,000 times":      slices.Repeat([]*message.Message{{Topic: topic, Keys: plain}}, 2000),
		"an invalid last message":  append(slices.Repeat([]*message.Message{valid}, 10), &message.Message{}),
		"a body":                   {{Topic: topic, Body: body}},
		"a topic":                  {{Topic: huge}},
		"a topic of a transaction": {{Topic: huge, SysFlag: message.SysFlagPrepared}},
		"keys, tags and a key":     {{Topic: topic, Keys: huge, Tags: huge, UniqueKey: huge}},
		"a header":                 {{Topic: topic, Headers: []message.Header{{Name: huge, Value: body}}}},
		"two values": {
			{Topic: topic, Tags: "a", Properties: []message.Property{{Name: "TAGS", Value: huge}}},
		},
		"invalid properties": {{Topic: topic, Properties: make([]message.Property, 10_000)}},
	} {
		calls := map[string]func() error{
			"Put":               func() error { return errorOf(c.Put(ctx, warmlog.PutOptions{}, ms...)) },
			"Put with a key":    func() error { return errorOf(c.Put(ctx, warmlog.PutOptions{UniqueKey: "k"}, ms...)) },
			"Put with a commit": func() error { return errorOf(c.Put(ctx, warmlog.PutOptions{Commit: commit}, ms...)) },
			"PutAsync": func() error {
				done := make(chan error, 1)
				c.PutAsync(ctx, warmlog.PutOptions{}, func(_ []warmlog.Appended, err error) { done <- err }, ms...)
				return <-done
			},
			"Complete": func() error { return c.workers.Complete(ctx, topic, 0, 0, ms[0], ms[1:]...) },
		}
		if len(ms) == 1 {
			calls["Append"] = func() error { return errorOf(c.Append(ctx, ms[0])) }
			calls["At"] = func() error { return errorOf(c.scheduler.At(ctx, ms[0], time.Now())) }
			calls["Forward"] = func() error { return c.workers.Forward(ctx, c.lease, ms[0]) }
		}
		for name, call := range calls {
			if err := isCheap(t, name+" of "+input, call); !errors.Is(err, warmlog.ErrInvalid) {
				t.Errorf("%s of %s: %.200v", name, input, err)
			}
		}
	}
}

func TestLargeBatchTakesAboutTwiceItsSize(t *testing.T) {
	long.WithoutRace(t)
	c := newMember(t, "a", func(m *member) { m.options.Store.SegmentSize = 16 << 20 }).open()
	batch := slices.Repeat([]*message.Message{{Topic: topic, Tags: "t", Body: make([]byte, 100<<10)}}, 100)
	spent := allocs.InProcess(t, func() {
		storetest.Must(t, errorOf(c.Put(t.Context(), warmlog.PutOptions{}, batch...)))
	})
	if spent.Bytes > 25<<20 {
		t.Errorf("a batch of 10 MB allocates %d bytes", spent.Bytes)
	}
}

// firstError returns the error of the first element of an iteration.
func firstError[V any](all func(func(V, error) bool)) error {
	for _, err := range all {
		return err
	}
	return nil
}

// namingCalls returns the calls that take a name or a key.
func (c *callee) namingCalls(ctx context.Context, name string) map[string]func() error {
	s, g, one := c.Store(), c.workers, &message.Message{Topic: topic}
	put := func(o warmlog.PutOptions) func() error { return func() error { return errorOf(c.Put(ctx, o, one)) } }
	consume := func(o node.ConsumeOptions) func() error {
		return func() error { return c.Consume(ctx, o, func([]message.View) error { return nil }) }
	}
	request := &getmessage.Request{Topic: name, Group: name, QueueID: -1}
	return map[string]func() error{
		"UniqueKey":    put(warmlog.PutOptions{UniqueKey: name}),
		"Commit":       put(warmlog.PutOptions{Commit: &warmlog.Commit{Topic: topic, Group: name, To: 1}}),
		"Input":        put(warmlog.PutOptions{Input: &warmlog.Input{Topic: name, Group: name}}),
		"QueueEnd":     func() error { return errorOf(s.QueueEnd(ctx, name, 0)) },
		"OffsetByTime": func() error { return errorOf(s.OffsetByTime(ctx, name, 0, 1, consumequeue.Lower)) },
		"Messages":     func() error { return firstError(s.Messages(ctx, name, 0, 0)) },
		"FollowFrom":   func() error { return firstError(s.FollowFrom(ctx, name, -1, warmlog.Position{})) },
		"Get":          func() error { return s.Get(ctx, request, new(getmessage.Batch)) },
		"Store.Pull":   func() error { return s.Pull(ctx, request, new(getmessage.Batch)) },
		"FindByKey":    func() error { return errorOf(s.FindByKey(ctx, warmlog.KeyQuery{Topic: name, Key: name})) },
		"Trim":         func() error { return c.Trim(ctx, name, 0, 1) },
		"DeleteQueue":  func() error { return s.DeleteQueue(ctx, name, 0) },
		"SetRetention": func() error { return s.SetRetention(warmlog.Retention{TrimConsumed: []string{name}}) },

		"Store.DeleteTopic": func() error { return s.DeleteTopic(ctx, name) },
		"DeleteTopic":       func() error { return c.DeleteTopic(ctx, name) },
		"CreateTopic":       func() error { return c.CreateTopic(ctx, node.Topic{Name: name}) },
		"Topic":             func() error { return errorOf(c.Topic(ctx, name)) },
		"DeleteGroup":       func() error { return c.DeleteGroup(name) },
		"Node.Commit":       func() error { return c.Commit(name, name, 0, 0) },
		"Reset":             func() error { return c.Reset(topic, name, 0, 0) },
		"Pull of a topic":   func() error { return c.tryPull(ctx, node.PullRequest{Topic: name}).err },
		"Pull of a group":   func() error { return c.tryPull(ctx, node.PullRequest{Topic: topic, Group: name}).err },
		"Consume":           consume(node.ConsumeOptions{Topic: name, Group: name}),
		"GiveUpSource":      func() error { return errorOf(c.GiveUpSource(ctx, name)) },

		"group.Open": func() error { return errorOf(workqueue.Open(c.Store(), name, workqueue.Options{})) },
		"Ack":        func() error { return g.Ack(ctx, workqueue.Lease{Topic: name}) },
		"Seek":       func() error { return g.Seek(ctx, name, 0, 0) },
		"Complete":   func() error { return g.Complete(ctx, name, 0, 0, nil) },
		"Position":   func() error { return errorOf(g.Position(ctx, name, 0)) },
		"Holders":    func() error { return errorOf(g.Holders(ctx, name, 0)) },
		"Claim":      func() error { return errorOf(g.Claim(ctx, workqueue.ClaimOptions{Holder: name}, c.lease)) },
		"TakeFrom": func() error {
			return g.TakeFrom(ctx, workqueue.Request{Topic: name, Holder: name}, new(workqueue.Batch))
		},
		"ParseLease": func() error { return errorOf(workqueue.ParseLease(name)) },
	}
}

func TestOversizedNamesAndKeysCostLittle(t *testing.T) {
	long.WithoutRace(t)
	c := newCallee(t)
	before := c.Store().Stats().Written
	for _, name := range []string{strings.Repeat("\x00", oversize), strings.Repeat("1", oversize)} {
		for call, try := range c.namingCalls(t.Context(), name) {
			_ = isCheap(t, call, try) // a search may just find nothing
		}
	}
	if written := c.Store().Stats().Written - before; written > 0 {
		t.Errorf("the calls have written %d bytes", written)
	}
}
