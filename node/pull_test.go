package node_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func TestLongPollEndsWithAMessageAtMasterAndSlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		for offset, m := range []*member{master, slave} {
			slave.follows(master)
			answer := m.startLongPoll(t.Context(), node.PullRequest{Offset: int64(offset)})
			master.fill("new", 1)
			p := waitfor.Receive(t, "the answer", answer)
			if !slices.Equal(p.offsets, []int64{int64(offset)}) || p.Next.Name != "a" || p.err != nil {
				t.Errorf("%s answers %+v", m.self().Name, p)
			}
		}
	})
}

func TestLongPollPassesOverRejectedMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		answer := master.startLongPoll(t.Context(), node.PullRequest{Filter: getmessage.NewTagFilter("paid", true)})
		for _, tag := range []string{"open", "open", "paid"} {
			_, err := master.Append(t.Context(), &message.Message{Topic: topic, Tags: tag, Body: []byte(tag)})
			storetest.Must(t, err)
		}
		if p := waitfor.Receive(t, "the answer", answer); !slices.Equal(p.offsets, []int64{2}) || p.NextOffset != 3 {
			t.Errorf("the answer is %+v", p)
		}
	})
}

// recordFilter decides by the record alone, so each message wakes a long poll.
type recordFilter func(*message.View) bool

func (recordFilter) MatchEntry(int64) bool                       { return true }
func (f recordFilter) MatchRecord(_ int64, v *message.View) bool { return f(v) }

func TestLongPollOutlastsAMessageThatArrivesDuringItsRead(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		reads, appended := make(chan struct{}), make(chan struct{})
		filter := recordFilter(func(v *message.View) bool {
			if v.QueueOffset() == 0 {
				close(reads)
				<-appended
			}
			return v.QueueOffset() == 1
		})
		answer := master.startLongPoll(t.Context(), node.PullRequest{Filter: filter})
		master.fill("rejected", 1)
		waitfor.Receive(t, "the read", reads)
		master.fill("wanted", 1)
		close(appended)
		if p := waitfor.Receive(t, "the answer", answer); !slices.Equal(p.offsets, []int64{1}) {
			t.Errorf("the answer is %+v", p)
		}
	})
}

func TestLongPollEndsWithAResetAtAnyNode(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("old", 5)
		for _, at := range []*member{master, slave} {
			master.commit(5)
			slave.hasOffset(5)
			answer := master.startLongPoll(t.Context(), node.PullRequest{Offset: 5})
			storetest.Must(t, at.Reset(topic, group, 0, 2))
			if p := waitfor.Receive(t, "the answer", answer); !p.Moved || p.NextOffset != 2 || p.offsets != nil {
				t.Errorf("after a reset at %s the answer is %+v", at.self().Name, p)
			}
			slave.hasOffset(2) // or else the next round would find the offset of this one
			master.pull(2)
		}
	})
}

func TestLongPollEndsWithItsDeadlineItsContextOrTheNode(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		const wait = 20 * time.Millisecond
		began := time.Now()
		p := master.tryPull(t.Context(), node.PullRequest{Topic: topic, Wait: wait})
		if p.err != nil || p.Moved || p.NextOffset != 0 || time.Since(began) != wait {
			t.Errorf("after %v the answer is %+v", time.Since(began), p)
		}

		ctx, cancel := context.WithCancel(t.Context())
		answer := master.startLongPoll(ctx, node.PullRequest{})
		cancel()
		if p := waitfor.Receive(t, "the answer", answer); !errors.Is(p.err, context.Canceled) {
			t.Errorf("the cancelled pull returns %+v", p)
		}

		answer = master.startLongPoll(t.Context(), node.PullRequest{})
		master.close()
		if p := waitfor.Receive(t, "the answer", answer); !errors.Is(p.err, warmlog.ErrClosed) {
			t.Errorf("the pull at the closed node returns %+v", p)
		}
	})
}

func TestMasterMovesAConsumerIntoItsQueue(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		master.fill("old", 3000)
		if p := master.pull(5000); !p.Moved || p.NextOffset != 3000 || p.Lost != 0 {
			t.Errorf("beyond the end the answer is %+v", p.PullResult)
		}
		first := master.retain(warmlog.Retention{MaxBytes: 1 << 20})
		if p := master.pull(1); first == 0 || !p.Moved || p.NextOffset != first || p.Lost != first-1 {
			t.Errorf("below the first message, %d, the answer is %+v", first, p.PullResult)
		}
		if p := master.pull(node.Committed); p.Moved || len(p.offsets) == 0 || p.offsets[0] != first {
			t.Errorf("a new group gets %v, and the answer %+v", p.offsets, p.PullResult)
		}
		master.hasOffset(first)
	})
}

func TestInvalidRequestsNameTheirField(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := newMember(t, "a").open()
		for field, requests := range map[string][]node.PullRequest{
			"topic": {
				{Group: group},
				{Group: group, Topic: "a/b"},
				{Group: group, Topic: ".."},
				{Group: group, Topic: strings.Repeat("t", 1<<20)},
			},
			"group":  {{Topic: topic, Group: strings.Repeat("g", 256)}, {Topic: topic, Offset: node.Committed}},
			"queue":  {{Topic: topic, Group: group, QueueID: -1}},
			"offset": {{Topic: topic, Group: group, Offset: -2}},
		} {
			for _, r := range requests {
				offset := r.Offset
				if offset == node.Committed {
					offset = 0
				}
				for _, err := range []error{
					n.tryPull(t.Context(), r).err,
					n.Commit(r.Topic, r.Group, r.QueueID, offset),
					n.Reset(r.Topic, r.Group, r.QueueID, offset),
				} {
					if !errors.Is(err, node.ErrInvalid) || !strings.Contains(err.Error(), field) ||
						len(err.Error()) > 500 {
						t.Errorf("an invalid %s: %.500v", field, err)
					}
				}
			}
		}
		if _, err := n.Pull(t.Context(), node.PullRequest{Topic: topic}, nil); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("a nil batch: %v", err)
		}
	})
}
