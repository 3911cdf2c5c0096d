package node_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// putPair appends two results with the key "pair" and a commit, at an expected end.
func (m *member) putPair(c *warmlog.Commit, end int64) ([]warmlog.Appended, error) {
	return m.Put(m.t.Context(), warmlog.PutOptions{UniqueKey: "pair", ExpectedEnd: &end, Commit: c},
		&message.Message{Topic: resultTopic, Body: []byte("a")},
		&message.Message{Topic: resultTopic, Body: []byte("b")})
}

func openDeduplicating(t *testing.T, d warmlog.Durability) *member {
	m := newMember(t, "a", withoutSaves, deduplicating)
	m.options.Store.Durability = d
	m.open().put(0, "input", 9)
	return m
}

func TestCommitWithABatchKeyAndAnExpectedEnd(t *testing.T) {
	durabilities := map[string]warmlog.Durability{"written": warmlog.Written, "flushed": warmlog.Flushed}
	bubble.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		m := openDeduplicating(t, d)
		first, err := m.putPair(step(0, 3), 0)
		if err != nil || len(first) != 2 || first[0].Duplicate {
			t.Fatal(first, err)
		}
		end := m.logEnd()
		_, err = m.putPair(step(0, 3), 0) // the commit is checked before the key
		isRefusedAt(t, err, 3)
		_, err = m.putPair(step(3, 6), 2)
		if conflict, ok := errors.AsType[*warmlog.ConflictError](err); !ok || conflict.UniqueKey != "pair" {
			t.Fatal(err)
		}
		if m.hasOffset(3); m.logEnd() != end {
			t.Error("a refused batch has written to the log")
		}

		first[0].Duplicate, first[1].Duplicate = true, true
		if again, err := m.putPair(step(3, 6), 0); err != nil || !slices.Equal(again, first) {
			t.Fatalf("%+v, %v; want %+v", again, err, first)
		}
		for _, m := range []*member{m, m.killed()} {
			if again, err := m.putPair(nil, 0); err != nil || !slices.Equal(again, first) {
				t.Fatalf("%+v, %v; want %+v", again, err, first)
			}
			m.hasOffset(6)
			m.hasResults("a", "b")
		}
	})
}

func TestCommitWithKeysOfMessagesAndAnExpectedEnd(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := openDeduplicating(t, warmlog.Written)
		put := func(c *warmlog.Commit, end int64, key string) error {
			result := &message.Message{Topic: resultTopic, UniqueKey: key, Body: []byte(key)}
			_, err := m.Put(t.Context(), warmlog.PutOptions{ExpectedEnd: &end, Commit: c}, result)
			return err
		}
		storetest.Must(t, put(step(0, 3), 0, "a"))
		for _, err := range []error{put(step(3, 9), 1, "a"), put(step(3, 9), 0, "b")} {
			if !errors.Is(err, warmlog.ErrConflict) {
				t.Fatal(err)
			}
		}
		storetest.Must(t, put(step(3, 6), 0, "a"))
		for _, m := range []*member{m, m.killed()} {
			m.hasOffset(6)
			m.hasResults("a")
		}
	})
}
