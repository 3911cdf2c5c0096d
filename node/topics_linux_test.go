package node_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func (m *member) tryAppend() error {
	_, err := m.Append(m.t.Context(), &message.Message{Topic: topic, Body: make([]byte, 1000)})
	return err
}

// fillsDisk fills the disk of onOwnDisk until the node refuses appends.
func (m *member) fillsDisk() {
	m.t.Helper()
	for range 2 { // a refusal and a checkpoint can free some space
		storetest.Must(m.t, errors.Join(m.Store().Dispatch(m.t.Context()), m.Store().Checkpoint(m.t.Context())))
		disktest.Fill(m.t, filepath.Dir(m.dir))
		err := m.tryAppend()
		for err == nil {
			err = m.tryAppend()
		}
		if !errors.Is(err, warmlog.ErrNoSpace) {
			m.t.Fatal(err)
		}
	}
}

func TestChangeOfATopicFreesAFullDisk(t *testing.T) {
	long.Slow(t)
	limit := func(to node.Topic) func(*member) {
		return func(m *member) { m.changeTopic(topic, func(t *node.Topic) { *t = to }) }
	}
	for name, free := range map[string]func(*member){
		"messages": limit(node.Topic{Name: topic, MaxMessages: 10}),
		"bytes":    limit(node.Topic{Name: topic, MaxBytes: 10_000}),
		"deletion": func(m *member) { storetest.Must(m.t, m.DeleteTopic(m.t.Context(), topic)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMember(t, "a", withoutChecks, onOwnDisk).open()
			m.create(node.Topic{Name: topic, Metadata: make([]byte, 1024)}, node.Topic{Name: "empty"})
			m.fill("stored", 4000)
			m.fillsDisk()

			free(m)
			m.retains()
			if begin, _ := m.Store().Bounds(); begin == 0 {
				t.Fatal("no segment is deleted")
			}
			want, err := m.Topics(t.Context())
			storetest.Must(t, err)
			killed := newMember(t, "a")
			killed.dir = storetest.CopyRunning(t, m.dir)
			killed.open().lists(want...)
			waitfor.Success(t, "an append", m.tryAppend)
		})
	}
}

func TestManyTopicsWithMetadataAreDeletedOnAFullDisk(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const topics = 300
	m := newMember(t, "a", withoutChecks, onOwnDisk).open()
	for i := range topics {
		m.create(node.Topic{Name: fmt.Sprint("t", i), Metadata: make([]byte, 1024)})
		_, err := m.Append(t.Context(), &message.Message{Topic: fmt.Sprint("t", i)})
		storetest.Must(t, err)
	}
	m.fillsDisk()
	for i := range topics {
		storetest.Must(t, m.DeleteTopic(t.Context(), fmt.Sprint("t", i)))
	}
}
