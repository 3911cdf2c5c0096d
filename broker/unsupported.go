package broker

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/progress"
)

// refuseStore returns an error if RocketMQ has used the directory with a feature whose messages this broker would miss, or
// serve at wrong offsets. The store itself refuses batch consume queues and several log paths.
func (b *Broker) refuseStore() error {
	entries, _ := os.ReadDir(b.o.Dir) // the store reports an unreadable directory
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), "dledger-") {
			return fmt.Errorf("%s: DLedger: %w", filepath.Join(b.o.Dir, e.Name()), warmlog.ErrUnsupported)
		}
	}
	mappings := filepath.Join(b.o.Dir, "config", "topicQueueMapping.json")
	if text, err := os.ReadFile(mappings); err == nil && bytes.Contains(text, []byte(`"hostedQueues"`)) {
		return fmt.Errorf("%s: static topics: %w", mappings, warmlog.ErrUnsupported)
	}
	topics, _, err := progress.LoadTopics(filepath.Join(b.o.Dir, "config", "topics.json"))
	if err != nil {
		return nil // a new store, or an error that the tables report
	}
	for name, topic := range topics.Table {
		if topic.Attributes["cleanup.policy"] == "COMPACTION" {
			return fmt.Errorf("%s: topic %s: compaction topics: %w", b.o.Dir, name, warmlog.ErrUnsupported)
		}
	}
	return nil
}

// staticTopic handles UPDATE_AND_CREATE_STATIC_TOPIC.
func (b *Broker) staticTopic(*remoting.Request, *remoting.Command) error {
	return protocol.Refuse(remoting.NotSupported, "this broker does not support static topics")
}
