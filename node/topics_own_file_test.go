package node_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/node"
)

// writesTopics replaces topics.json as a program does that keeps its own topics there.
func (m *member) writesTopics(stamps map[string]int64, names ...string) (text []byte) {
	m.t.Helper()
	var file tables.Topics
	file.Table, file.Stamps = map[string]tables.Topic{}, stamps
	for _, name := range names {
		file.Table[name] = tables.Topic{Perm: 6, ReadQueues: 1, WriteQueues: 1}
	}
	storetest.Must(m.t, os.MkdirAll(filepath.Dir(m.topicsFile()), 0o755))
	storetest.Must(m.t, os.WriteFile(m.topicsFile(), file.Encode(), 0o644))
	return file.Encode()
}

func TestNodesLeaveTheTopicsOfTheirProgramAlone(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, func(m *member) { m.writesTopics(nil, topic) })
		a.put(0, "old", 1)
		storetest.Must(t, a.DeleteTopic(t.Context(), topic))
		want := a.writesTopics(nil, "later")
		b.writesTopics(nil, "later")
		time.Sleep(time.Minute)
		for _, m := range []*member{a, b} {
			m.close()
			if text, err := os.ReadFile(m.topicsFile()); !bytes.Equal(text, want) {
				t.Errorf("the file is %s: %v", text, err)
			}
		}
	})
}

func TestFirstCreatedTopicTakesTheFileOfTheProgramOver(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a")
		m.writesTopics(nil, topic, "kept")
		storetest.Must(t, m.open().CreateTopic(t.Context(), node.Topic{Name: "new"}))
		storetest.Must(t, m.DeleteTopic(t.Context(), topic))
		m.close()
		m.open().lists(node.Topic{Name: "kept", Queues: 1}, node.Topic{Name: "new", Queues: 1})
	})
}

func TestNodeDeletesATopicOfAFormerBroker(t *testing.T) {
	bubble.Each(t, map[string]func(*member){
		"warmlog":  func(m *member) { m.writesTopics(map[string]int64{topic: 1}, topic) },
		"RocketMQ": func(m *member) { m.writesTopics(nil, topic, "SCHEDULE_TOPIC_XXXX") },
	}, func(t *testing.T, write func(*member)) {
		m := newMember(t, "a", write).open()
		storetest.Must(t, m.DeleteTopic(t.Context(), topic))
		m.close()
		m.open().lists()
	})
}
