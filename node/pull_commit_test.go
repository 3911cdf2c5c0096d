package node_test

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// puller is a consumer with results that follows pulls and refusals.
type puller struct {
	request node.PullRequest
	// commit returns the commit of a pull at an offset, or nil if the consumer does not call Put.
	commit func(offset int64, p pulled) *warmlog.Commit
}

// commitMakers are the ways in which consumers get the commit of a pull.
var commitMakers = map[string]func(offset int64, p pulled) *warmlog.Commit{
	"from the result": func(_ int64, p pulled) *warmlog.Commit { return &p.Commit },
	"only with records": func(_ int64, p pulled) *warmlog.Commit {
		if p.offsets == nil {
			return nil
		}
		return &p.Commit
	},
	"by hand": func(offset int64, p pulled) *warmlog.Commit { return step(offset, p.NextOffset) },
}

// runTo stores the offset of each message as its result, until a pull finds the end of the queue.
func (c puller) runTo(m *member, end int64) {
	m.t.Helper()
	r := c.request
	r.Topic, r.Group, r.Stay = topic, group, true
	var visited []int64
	for len(visited) < 20 {
		visited = append(visited, r.Offset)
		p := m.tryPull(m.t.Context(), r)
		storetest.Must(m.t, p.err)
		var err error
		if commit := c.commit(r.Offset, p); commit != nil {
			err = m.putResults(commit, numbers(p.offsets...)...)
		}
		if moved, ok := errors.AsType[*warmlog.MovedError](err); ok {
			r.Offset = moved.Offset
			continue
		}
		if storetest.Must(m.t, err); r.Offset == end && p.NextOffset == end {
			return
		}
		r.Offset = p.NextOffset
	}
	m.t.Fatalf("the consumer circles: %v", visited)
}

func numbers(offsets ...int64) (all []string) {
	for _, offset := range offsets {
		all = append(all, fmt.Sprint(offset))
	}
	return all
}

func between(from, to int64) (all []string) {
	for ; from < to; from++ {
		all = append(all, fmt.Sprint(from))
	}
	return all
}

func TestEachPulledMessageGetsOneResult(t *testing.T) {
	bubble.Each(t, commitMakers, func(t *testing.T, commit func(int64, pulled) *warmlog.Commit) {
		m, _ := openPair(t, synchronous)
		c := puller{node.PullRequest{Offset: node.Committed, MaxMessages: 4}, commit}
		c.runTo(m, 0)
		m.put(0, "old", 6)
		c.runTo(m, 6)
		m.put(0, "old", 14)
		storetest.Must(t, m.Trim(t.Context(), topic, 0, 17))
		c.runTo(m, 20)
		c.request.Offset = 50 // beyond the end
		c.runTo(m, 20)
		m.hasResults(append(between(0, 6), between(17, 20)...)...)
		m.hasOffset(20)
	})
}

func TestPullerWithResultsFollowsAMove(t *testing.T) {
	for name, commit := range commitMakers {
		t.Run(name, func(t *testing.T) {
			bubble.Each(t, moves, func(t *testing.T, move func(*testing.T) (*member, int64)) {
				m, to := move(t)
				end, err := m.Store().QueueEnd(t.Context(), topic, 0)
				storetest.Must(t, err)
				puller{node.PullRequest{Offset: 8}, commit}.runTo(m, end)
				m.hasResults(between(to, end)...)
			})
		})
	}
}

// putTags appends a message for each tag.
func (m *member) putTags(tags ...string) {
	for _, tag := range tags {
		_, err := m.Append(m.t.Context(), &message.Message{Topic: topic, Tags: tag})
		storetest.Must(m.t, err)
	}
	storetest.Must(m.t, m.Store().Dispatch(m.t.Context()))
}

func TestPullerWithResultsPassesRejectedMessages(t *testing.T) {
	bubble.Each(t, commitMakers, func(t *testing.T, commit func(int64, pulled) *warmlog.Commit) {
		m := newMember(t, "a")
		m.options.Store.Limits.FilterBytes = 40
		m.open().putTags("yes", "no", "no", "no", "no", "no", "no", "yes")
		filter := getmessage.NewTagFilter("yes", true)
		puller{node.PullRequest{Offset: node.Committed, MaxMessages: 2, Filter: filter}, commit}.runTo(m, 8)
		m.hasResults("0", "7")
		m.hasOffset(8)
	})
}

func TestCommitMaySkipOnlyMessagesThatAreGone(t *testing.T) {
	removals := map[string]func(m *member) error{
		"trim": func(m *member) error { return m.Trim(m.t.Context(), topic, 0, 7) },
		"limit of the topic": func(m *member) error {
			return m.ChangeTopic(m.t.Context(), topic, func(t *node.Topic) error {
				t.MaxMessages = 2
				return nil
			})
		},
	}
	bubble.Each(t, removals, func(t *testing.T, remove func(*member) error) {
		m := newMember(t, "a").open()
		m.put(0, "old", 9)
		m.commit(5)
		earlier := m.tryPull(t.Context(), node.PullRequest{Topic: topic, Group: "other", MaxMessages: 2})
		storetest.Must(t, errors.Join(earlier.err, remove(m)))
		storetest.Must(t, m.putResults(&earlier.Commit)) // its messages were removed after the pull
		isRefusedAt(t, m.putResults(step(8, 9), "without message 7"), 5)
		storetest.Must(t, m.putResults(step(7, 9), "first"))
		isRefusedAt(t, m.putResults(step(7, 9), "twin"), 9)
		m.killed().hasResults("first")
	})
}

func TestCommitDoesNotSkipTheHistoryOfASlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, smallSegments)
		master.spread(1, filled)
		master.commit(1)
		slave.supplies(master)
		master.expireAll(slave)
		isRefusedAt(t, master.putResults(step(5, 6), "early"), 1)
	})
}

// Another consumer has read at the new master, so only Last shows that the commit is for lost messages.
func TestCommitOfAPullIsRefusedAfterItsMessagesAreLost(t *testing.T) {
	filters := map[string]getmessage.Filter{"all": nil, "the last is rejected": getmessage.NewTagFilter("yes", true)}
	bubble.Each(t, filters, func(t *testing.T, filter getmessage.Filter) {
		a, b := openAhead(t)
		a.putTags("yes", "no")
		stale := a.tryPull(t.Context(), node.PullRequest{Topic: topic, Group: group, Offset: 2, Filter: filter})
		storetest.Must(t, stale.err)
		a.loseTo(b, 30)
		a.pull(node.Committed)
		isRefusedAt(t, a.putResults(&stale.Commit, "of lost messages"), 2)
	})
}

func TestCommitOfAPullReachesAnotherProcess(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "old", 3)
		sent := m.pull(node.Committed).PullResult
		var fromJSON, fromGob node.PullResult
		text, err := json.Marshal(sent)
		var wire bytes.Buffer
		storetest.Must(t, errors.Join(err, json.Unmarshal(text, &fromJSON),
			gob.NewEncoder(&wire).Encode(sent), gob.NewDecoder(&wire).Decode(&fromGob)))
		if fromJSON != sent || fromGob != sent || sent.Commit.Last != m.last(3) {
			t.Errorf("%+v arrives as %+v and %+v", sent, fromJSON, fromGob)
		}
		if text, err = json.Marshal(m.pull(3).PullResult); err != nil || bytes.Contains(text, []byte("commit")) {
			t.Errorf("an empty pull is %s: %v", text, err)
		}
	})
}

func TestEmptyCommitWritesNothingAndHasNoResults(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := openAtFive(t)
		end := m.logEnd()
		for _, c := range []*warmlog.Commit{{}, step(5, 5)} {
			storetest.Must(t, m.putResults(c))
			if err := m.putResults(c, "of no input"); !errors.Is(err, node.ErrInvalid) || m.logEnd() != end {
				t.Errorf("%+v: %v, and the log has grown by %d", c, err, m.logEnd()-end)
			}
		}
	})
}
