package broker

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/progress"
)

// tables has the state of a broker besides its messages: topics, groups, and the progress of consumers and of delayed
// messages. The maps of topics and groups are replaced and never changed, so readers need no lock for them.
type tables struct {
	consumers *progress.Consumers
	changed   func() // called after a client has changed topics or groups, without a lock held; set before the broker serves

	mu     sync.Mutex
	topics progress.Topics       // guarded by mu
	groups progress.Groups       // guarded by mu
	delays progress.DelayOffsets // guarded by mu; its map is never changed
	bytes  map[string]int        // approximate size of each table by the name of its document; guarded by mu

	maxBytes      int // of each table: see Options.MaxTable
	defaultQueues int32
	delayLevels   int32
	ownTopics     map[string]int32 // topics of the cluster and the broker name, by which clients find brokers, and their queues

	before map[string]progress.Group // the groups at the start of the broker

	unsent atomic.Bool // topics or groups have changed, or other brokers lack some

	saving  sync.Mutex // held while files are written; taken before mu
	files   map[string]*progress.File
	changes atomic.Int64 // counts calls of saveNew
	saved   int64        // value of changes that the files include; guarded by saving
}

// loadTables reads config/*.json. A new store gets the topics that each broker has.
func loadTables(o *Options) (*tables, error) {
	t := &tables{
		files: map[string]*progress.File{}, maxBytes: o.MaxTable, bytes: map[string]int{},
		defaultQueues: o.DefaultQueues, delayLevels: int32(len(o.DelayLevels)), ownTopics: map[string]int32{},
	}
	for name, queues := range map[string]int32{o.Cluster: 16, o.Name: 1, o.Cluster + protocol.ReplySuffix: 1} {
		if protocol.ValidTopic(name) {
			t.ownTopics[name] = queues
		}
	}
	offsets, err := load(t, o.Dir, "consumerOffset.json", progress.LoadOffsets)
	if err != nil {
		return nil, err
	}
	t.consumers = progress.NewConsumers(offsets)
	topics, err := load(t, o.Dir, "topics.json", progress.LoadTopics)
	if err != nil {
		return nil, err
	}
	groups, err := load(t, o.Dir, "subscriptionGroup.json", progress.LoadGroups)
	if err != nil {
		return nil, err
	}
	delays, err := load(t, o.Dir, "delayOffset.json", progress.LoadDelayOffsets)
	if err != nil {
		return nil, err
	}
	if topics != nil {
		t.topics = *topics
	}
	if groups != nil {
		t.groups = *groups
	}
	if t.delays.Table = map[int32]int64{}; delays != nil {
		t.delays = *delays
	}
	t.addSystemTopicsLocked()
	if offsets != nil && (len(t.groups.Table) == 0 || t.groups.Stamps != nil) { // RocketMQ's file does not have deletions
		t.restoreGroups(offsets)
	}
	t.before = t.groups.Table
	t.encode() // for the sizes
	return t, nil
}

// load reads one file. It returns nil if there is none.
func load[T any](t *tables, dir, name string, read func(string) (*T, progress.Origin, error)) (*T, error) {
	path := filepath.Join(dir, "config", name)
	v, from, err := read(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open broker: %w", err)
	}
	t.files[name] = progress.NewFile(path, from)
	return v, nil
}

// addSystemTopicsLocked adds the topics that each broker has, and adapts them to the options of this one.
func (t *tables) addSystemTopicsLocked() {
	all := maps.Clone(t.topics.Table)
	if all == nil {
		all = map[string]progress.Topic{}
	}
	add := func(name string, perm int32, queues func(before int32) int32) {
		topic, ok := all[name]
		if !ok {
			topic.Attributes = map[string]string{}
		}
		n := queues(topic.WriteQueues)
		topic.Perm, topic.ReadQueues, topic.WriteQueues, topic.FilterType = perm, n, n, "SINGLE_TAG"
		all[name] = topic
	}
	add(protocol.TemplateTopic, protocol.PermRead|protocol.PermWrite|protocol.PermInherit, func(n int32) int32 { return cmp.Or(t.defaultQueues, n, defaultQueues) })
	add(message.ScheduleTopic, protocol.PermRead|protocol.PermWrite, func(n int32) int32 { return max(n, t.delayLevels) })
	for _, name := range []string{protocol.HalfTopic, protocol.MarkTopic, protocol.TraceTopic} { // the Go client does not create the trace topic
		add(name, protocol.PermRead|protocol.PermWrite, func(n int32) int32 { return max(n, 1) })
	}
	for name, queues := range t.ownTopics {
		if _, ok := all[name]; !ok {
			add(name, protocol.PermRead|protocol.PermWrite|protocol.PermInherit, func(int32) int32 { return queues })
		}
	}
	t.topics.Table = all
}

// restoreTopics adds a topic for each queue of the store that has none. topics.json may be lost, or older than the log.
func (t *tables) restoreTopics(queues []consumequeue.Named) (restored []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	count := map[string]int32{}
	for _, q := range queues {
		if _, ok := t.topics.Table[q.Topic]; !ok {
			count[q.Topic] = max(count[q.Topic], q.ID+1)
		}
	}
	for name, n := range count {
		t.topics.Restore(name, newTopic(n))
		restored = append(restored, name)
	}
	return restored
}

// restoreGroups adds a group for each that has progress, unless it was deleted: its progress may have been kept.
func (t *tables) restoreGroups(offsets *progress.Offsets) {
	for key, queues := range offsets.Table {
		_, name := key.Split()
		if _, ok := t.groups.Table[name]; !ok && len(queues) > 0 && protocol.ValidGroup(name) && !t.groups.Deleted(name) {
			t.groups.Restore(name, progress.NewGroup())
		}
	}
}

// save writes all tables to their files.
func (t *tables) save() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	offsets, topics, groups, delays := t.encode()
	return errors.Join(
		t.files["consumerOffset.json"].Save(offsets),
		t.files["topics.json"].Save(topics),
		t.files["subscriptionGroup.json"].Save(groups),
		t.files["delayOffset.json"].Save(delays),
	)
}

// saveNew writes topics and groups to their files, after clients have changed them. One call saves the changes of all
// clients that wait.
func (t *tables) saveNew() error {
	call := t.changes.Add(1)
	t.saving.Lock()
	defer t.saving.Unlock()
	if t.saved >= call {
		return nil
	}
	changes := t.changes.Load() // the tables include them
	topics, groups, _ := t.snapshot()
	err := errors.Join(t.files["topics.json"].Save(topics.Encode()), t.files["subscriptionGroup.json"].Save(groups.Encode()))
	if err == nil {
		t.saved = changes
	}
	return err
}

// snapshot returns the tables as they are now.
func (t *tables) snapshot() (progress.Topics, progress.Groups, progress.DelayOffsets) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.topics, t.groups, t.delays
}

// encode returns the content of the files.
func (t *tables) encode() (offsets, topics, groups, delays []byte) {
	ts, gs, ds := t.snapshot()
	offsets, topics, groups, delays = t.consumers.Offsets().Encode(), ts.Encode(), gs.Encode(), ds.Encode()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes[docOffsets], t.bytes[docTopics], t.bytes[docGroups] = len(offsets), len(topics), len(groups)
	return offsets, topics, groups, delays
}

// progressChanges counts the changes of the progress of consumers and delayed messages.
func (t *tables) progressChanges() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.consumers.Changes() + t.delays.Version.Counter
}

// topic returns the configuration of a topic.
func (t *tables) topic(name string) (progress.Topic, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	topic, ok := t.topics.Table[name]
	return topic, ok
}

// setTopic creates, changes or deletes a topic: nil deletes it, and never fails.
func (t *tables) setTopic(name string, topic *progress.Topic) error {
	return t.change(func() (bool, error) {
		old, ok := t.topics.Table[name]
		if topic == nil && !ok || topic != nil && ok && equalTopics(&old, topic) {
			return false, nil
		}
		return true, t.setTopicLocked(name, topic)
	})
}

// makeTopic returns a topic, and creates it with the given number of queues if it does not exist.
func (t *tables) makeTopic(name string, queues int32) (topic progress.Topic, err error) {
	err = t.change(func() (bool, error) {
		var ok bool
		if topic, ok = t.topics.Table[name]; ok {
			return false, nil
		}
		topic = newTopic(queues)
		return true, t.setTopicLocked(name, &topic)
	})
	return topic, err
}

// change runs a function with mu held, and then has its change saved and sent to other brokers.
func (t *tables) change(do func() (changed bool, err error)) error {
	t.mu.Lock()
	changed, err := do()
	t.mu.Unlock()
	if changed && err == nil {
		t.unsent.Store(true)
		t.changed()
	}
	return err
}

func newTopic(queues int32) progress.Topic {
	queues = max(queues, 1)
	return progress.Topic{Perm: protocol.PermRead | protocol.PermWrite, ReadQueues: queues, WriteQueues: queues, FilterType: "SINGLE_TAG", Attributes: map[string]string{}}
}

func (t *tables) setTopicLocked(name string, topic *progress.Topic) error {
	if err := t.limitQueuesLocked(name, topic); err != nil {
		return err
	}
	return setLocked(t, docTopics, &t.topics.Configs, name, topic, topicBytes)
}

// setLocked sets an entry of a table, unless the table would exceed its limit. bytes returns the size of an entry.
func setLocked[V any](t *tables, table string, all *progress.Configs[V], name string, value *V, bytes func(string, *V) int) error {
	if value != nil {
		grows := bytes(name, value)
		if old, ok := all.Table[name]; ok {
			grows -= bytes(name, &old)
		}
		if err := t.growLocked(table, grows); err != nil {
			return err
		}
	}
	all.Set(name, value)
	return nil
}

func equalTopics(a, b *progress.Topic) bool {
	return a.Perm == b.Perm && a.ReadQueues == b.ReadQueues && a.WriteQueues == b.WriteQueues && a.Order == b.Order &&
		a.FilterType == b.FilterType && a.SysFlag == b.SysFlag && maps.Equal(a.Attributes, b.Attributes)
}

// group returns a group, and creates it if it does not exist.
func (t *tables) group(name string) (group progress.Group, err error) {
	err = t.change(func() (bool, error) {
		var ok bool
		if group, ok = t.groups.Table[name]; ok {
			return false, nil
		}
		group = progress.NewGroup()
		return true, t.setGroupLocked(name, &group)
	})
	return group, err
}

func (t *tables) hasGroup(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.groups.Table[name]
	return ok
}

// hadGroup reports whether a group existed at the start of the broker.
func (t *tables) hadGroup(name string) bool {
	_, ok := t.before[name]
	return ok
}

// setGroup creates, changes or deletes a group: nil deletes it, and never fails.
func (t *tables) setGroup(name string, group *progress.Group) error {
	return t.change(func() (bool, error) { return true, t.setGroupLocked(name, group) })
}

func (t *tables) setGroupLocked(name string, group *progress.Group) error {
	if _, ok := t.groups.Table[name]; !ok {
		if group == nil {
			return nil
		}
		if !protocol.ValidGroup(name) {
			return protocol.Refuse(remoting.SubscriptionGroupNotExist, "%q is not a valid name of a group", name)
		}
	}
	return setLocked(t, docGroups, &t.groups.Configs, name, group, groupBytes)
}

// retryTopic returns the topic of messages that a group gets again, and creates it if it does not exist.
func (b *Broker) retryTopic(name string) (string, error) {
	group, err := b.tables.group(name)
	if err == nil {
		_, err = b.tables.makeTopic(protocol.RetryPrefix+name, group.RetryQueues)
	}
	return protocol.RetryPrefix + name, err
}

// deadTopic returns the topic of messages that a group could not consume, and creates it if it does not exist.
func (b *Broker) deadTopic(group string) (string, error) {
	_, err := b.tables.makeTopic(protocol.DeadPrefix+group, 1)
	return protocol.DeadPrefix + group, err
}

// delayed returns the offset of the next message of a delay level to deliver.
func (t *tables) delayed(level int32) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.delays.Table[level]
}

func (t *tables) setDelayed(level int32, offset int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.delays.Table[level] == offset {
		return
	}
	next := maps.Clone(t.delays.Table)
	next[level] = offset
	t.delays.Table, t.delays.Version = next, t.delays.Version.Next()
}
