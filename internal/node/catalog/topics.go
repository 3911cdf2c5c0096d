package catalog

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/configfile"
	"github.com/warmlog/warmlog/internal/store/trim"
)

// TableName is the name of the table of topics in records and errors.
const TableName = "topics"

// Topics is the table of topics with its files.
type Topics struct {
	*Table[tables.Topic]
	Lack Lack

	paths layout.Store
}

// AgeFunc returns an age that takes the place of the one in [Limits], or 0. hasHadOne is set if an entry has or had
// one.
type AgeFunc func(name string, topic *tables.Topic) (age time.Duration, hasHadOne bool)

// NewTopics returns the empty table of the store in a directory. It does not access files. ageOf may be nil.
func NewTopics(dir string, ageOf AgeFunc) *Topics {
	t := &Topics{paths: layout.Store(dir), Table: NewTable(&Kind[tables.Topic]{
		Name:        TableName,
		EncodeValue: (*tables.Topic).Encode,
		CountQueues: func(topic *tables.Topic) int { return int(max(topic.ReadQueues, topic.WriteQueues)) },
		Encode:      func(c tables.Configs[tables.Topic]) []byte { return (&tables.Topics{Configs: c}).Encode() },
		Decode: func(text []byte) (c tables.Configs[tables.Topic], err error) {
			topics, err := tables.ParseTopics(TableName, text)
			if err != nil {
				return c, err
			}
			return topics.Configs, nil
		},
		ruleOf: func(name string, topic *tables.Topic) rule { return ruleOf(name, topic, ageOf) },
	})}
	t.entries.watcher = make(chan struct{}, 1)
	t.Lack.path = t.paths.AgesUnknown()
	return t
}

// Stored is topics.json as it was found.
type Stored struct {
	tables.Topics // empty if there is no file
	Origin        tables.Origin
	File          *tables.File

	mark *mark // nil unless a Catalog has written the file
}

// isOfProgram reports whether the file shows no trace of a node or broker. A program can keep its own topics there,
// and a save would overwrite its changes. Our tables have stamps or limits, and those of RocketMQ list its internal
// topics.
func (s *Stored) isOfProgram() bool {
	for name, topic := range s.Table {
		if _, isOfNode := ownOf(&topic); isOfNode || trim.IsInternalTopic(name) {
			return false
		}
	}
	return s.Stamps == nil
}

// Open reads the file. The caller holds the lock of the store for as long as it saves the file. logger may be nil.
func (t *Topics) Open(logger *slog.Logger) (s Stored, _ error) {
	load := func(path string) (table *tables.Topics, _ tables.Origin, err error) {
		table, s.Origin, err = tables.LoadTopics(path)
		return table, s.Origin, err
	}
	topics, file, err := configfile.Open(t.paths.Topics(), load, logger)
	if s.File = file; topics != nil {
		s.Topics = *topics
		s.mark, s.Rest = cutMark(s.Rest) // it holds only until another program changes the table
	}
	return s, err
}

// IsWatched reports whether a topic has limits, or has had an age of the [AgeFunc].
func (t *Topics) IsWatched(name string, topic *tables.Topic) bool {
	return t.Kind().ruleOf(name, topic).isWatched
}

// LimitsVersion returns a number that grows when a topic that IsWatched may have changed, in any way.
func (t *Topics) LimitsVersion() int64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries.notices
}

// LimitsChanged returns a channel that has an element when LimitsVersion has grown. It is for one receiver.
func (t *Topics) LimitsChanged() <-chan struct{} { return t.entries.watcher }

// LimitsOf returns the limits that an entry would have in this table.
func (t *Topics) LimitsOf(name string, topic *tables.Topic) Limits {
	return t.Kind().ruleOf(name, topic).Limits
}

// Limits returns the limits of a topic in this table.
func (t *Topics) Limits(name string) Limits { return t.rule(name).Limits }

// Queues yields the name and the number of queues of each entry, in any order.
func (t *Topics) Queues(yield func(name string, queues int32) bool) {
	for name, entry := range t.Snapshot().Table {
		if !yield(name, queuesOf(&entry)) {
			return
		}
	}
}

func (t *Topics) rule(name string) rule {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries.rules[name]
}

// DecodeTopic decodes the value of a [RawEntry].
func DecodeTopic(name string, text []byte) (tables.Topic, error) {
	one, err := tables.ParseTopics("record", TableOfOne("topicConfigTable", name, text))
	if err != nil {
		return tables.Topic{}, err
	}
	return one.Table[name], nil
}

// TableOfOne returns the text of a file with one entry.
func TableOfOne(member, name string, value []byte) []byte {
	quoted, _ := json.Marshal(name) // cannot fail
	return fmt.Appendf(nil, `{"%s":{%s:%s}}`, member, quoted, value)
}

// NewTopic returns the entry of a topic that clients may read and write.
func NewTopic(queues int32) tables.Topic {
	const readWrite = 6
	queues = max(queues, 1)
	return tables.Topic{
		Perm:        readWrite,
		ReadQueues:  queues,
		WriteQueues: queues,
		FilterType:  "SINGLE_TAG",
		Attributes:  map[string]string{},
	}
}

// WithMember returns the unknown members of an object with one set to a JSON text, or removed if that is nil.
func WithMember(rest tables.Members, name string, value json.RawMessage) tables.Members {
	all := map[string]json.RawMessage{}
	_ = json.Unmarshal(rest, &all) // fails only if there are none
	if all[name] = value; value == nil {
		delete(all, name)
	}
	if len(all) == 0 {
		return nil
	}
	text, _ := json.Marshal(all) // cannot fail
	return text
}
