package cluster_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// reader passes the bodies of the topic to a channel, until it fails.
type reader func(ctx context.Context, p *peer, bodies chan<- string) error

func pass(bodies chan<- string, records ...message.View) {
	for _, v := range records {
		bodies <- string(v.Body())
	}
}

var readers = map[string]reader{
	"Work": func(ctx context.Context, p *peer, bodies chan<- string) error {
		o := node.WorkOptions{Topic: topic, Group: workers, Ordered: true}
		return p.Work(ctx, o, func(_ context.Context, job *node.Job) error {
			pass(bodies, job.View)
			return nil
		})
	},
	"Group.Pull": func(ctx context.Context, p *peer, bodies chan<- string) error {
		o := group.Options{Topics: []string{topic}, AckWait: time.Hour, MaxPending: 2} // it waits at that limit
		g, err := group.Open(p.openScheduler(), workers, o)
		var b group.Batch
		defer b.Release()
		for err == nil {
			err = g.Pull(ctx, 1, &b)
			pass(bodies, b.Records()...)
		}
		return err
	},
	"Consume": func(ctx context.Context, p *peer, bodies chan<- string) error {
		return p.Consume(ctx, node.ConsumeOptions{Topic: topic, Group: "g"}, func(batch []message.View) error {
			pass(bodies, batch...)
			return nil
		})
	},
	"Node.Pull": func(ctx context.Context, p *peer, bodies chan<- string) error {
		var b getmessage.Batch
		defer b.Release()
		for r := (node.PullRequest{Topic: topic, Group: "g", Offset: node.Committed, Wait: time.Hour}); ; {
			result, err := p.Pull(ctx, r, &b)
			if err != nil {
				return err
			}
			pass(bodies, b.Records()...)
			r.Offset, r.Mark = result.NextOffset, result.Mark
			time.Sleep(moment / 10) // a slave can answer at once, and name the master
		}
	},
	"Store.Pull": func(ctx context.Context, p *peer, bodies chan<- string) (err error) {
		var b getmessage.Batch
		defer b.Release()
		for r := (getmessage.Request{Topic: topic, Advance: true}); err == nil; pass(bodies, b.Records()...) {
			err = p.Store().Pull(ctx, &r, &b)
		}
		return err
	},
	"FollowFrom": func(ctx context.Context, p *peer, bodies chan<- string) error {
		for item, err := range p.Store().FollowFrom(ctx, topic, 0, warmlog.Position{}) {
			if err == nil {
				pass(bodies, item.View)
			} else if !errors.Is(err, warmlog.ErrBeyond) {
				return err
			}
		}
		return nil
	},
}

func TestReadersGoOnAfterTheirTopicIsDeleted(t *testing.T) {
	type row struct {
		read reader
		at   int
	}
	rows := map[string]row{}
	for name, read := range readers {
		rows[name+" at the master"] = row{read, 0}
		if name != "Consume" { // that one waits at a slave
			rows[name+" at a slave"] = row{read, 1}
		}
	}
	bubble.Each(t, rows, func(t *testing.T, row row) {
		all := openThree(t)
		_, err := all[2].openScheduler().At(t.Context(), text("never"), time.Now().Add(time.Hour))
		must(t, err) // with waiting work, a deletion has a further tombstone
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		bodies, ended := make(chan string, 10), make(chan error, 1)
		go func() { ended <- row.read(ctx, all[row.at], bodies) }()
		for _, label := range []string{"old", "new", "newest"} {
			began := time.Now()
			for _, want := range all[2].send(label, 2) {
				waitfor.True(t, "the message "+want, func() bool { return len(bodies)+len(ended) > 0 })
				if len(ended) > 0 {
					t.Fatalf("the reader has ended: %v", <-ended)
				}
				if got := <-bodies; got != want || time.Since(began) > 3*time.Second {
					t.Fatalf("the reader gets %s after %v, want %s", got, time.Since(began), want)
				}
			}
			time.Sleep(time.Second)
			must(t, all[2].DeleteTopic(t.Context(), topic))
		}
		stop()
		if err := waitfor.Receive(t, "the end of the reader", ended); !errors.Is(err, context.Canceled) {
			t.Errorf("the reader returns %v", err)
		}
	})
}
