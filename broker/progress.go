package broker

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
)

// offsets contains the progress of consumer groups, and its file.
type offsets struct {
	consumers *progress.Consumers
	maxBytes  int

	saving sync.Mutex // held while the file is written; taken before mu
	file   *progress.File

	mu    sync.Mutex
	bytes int // approximate size of the file; guarded by mu
}

// load reads config/consumerOffset.json. It returns nil if the file does not exist.
func (o *offsets) load(dir string) (*progress.Offsets, error) {
	path := filepath.Join(dir, "config", "consumerOffset.json")
	loaded, origin, err := progress.LoadOffsets(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	o.file = progress.NewFile(path, origin)
	o.consumers = progress.NewConsumers(loaded)
	o.bytes = len(o.consumers.Offsets().Encode())
	return loaded, nil
}

func (o *offsets) save() error {
	o.saving.Lock()
	defer o.saving.Unlock()
	text := o.consumers.Offsets().Encode()
	o.mu.Lock()
	o.bytes = len(text)
	o.mu.Unlock()
	return o.file.Save(text)
}

// reserve adds to the size of the table, unless it would exceed the limit.
func (o *offsets) reserve(bytes int) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.bytes+bytes > o.maxBytes {
		return metadata.TableFull("offsets", o.bytes, o.maxBytes)
	}
	o.bytes += bytes
	return nil
}

// progress returns the progress of consumer groups. If consumers see a new epoch of the log, progress for messages that
// are lost is reduced first.
func (b *Broker) progress() *progress.Consumers {
	if epoch := b.node.Epoch(); epoch != b.epoch.Load() {
		b.setEpoch(epoch)
	}
	return b.offsets.consumers
}

func (b *Broker) setEpoch(epoch int64) {
	start, _ := b.node.EpochEnd(epoch - 1)
	if _, visible := b.store.Bounds(); visible < start {
		return // this slave still copies earlier ones
	}
	b.epochMu.Lock()
	defer b.epochMu.Unlock()
	if b.epoch.Load() != epoch && b.store.Dispatch(b.ctx) == nil { // the ends of queues are known
		b.offsets.consumers.SetEpoch(epoch, b.epochEnd)
		b.epoch.Store(epoch)
	}
}

// epochEnd returns the offset of a queue at which an epoch of the log ends.
func (b *Broker) epochEnd(topic string, queue int32, epoch int64) (int64, bool) {
	end, ok := b.node.EpochEnd(epoch)
	if !ok {
		return math.MaxInt64, true
	}
	return b.queueOffset(topic, queue, end)
}

// queueOffset returns the offset that a queue has at a physical offset; ok is false if that is not known.
func (b *Broker) queueOffset(topic string, queue int32, physical int64) (offset int64, ok bool) {
	offset, err := b.store.Replica().QueueOffset(b.ctx, topic, queue, physical)
	return offset, err == nil || errors.Is(err, warmlog.ErrUnknownQueue)
}

// prepareProgress completes the progress of a new master before consumers ask for it.
func (b *Broker) prepareProgress() {
	b.progressOnce.Do(func() {
		b.limitProgress()
		b.querySlaves(b.ctx)
		close(b.progressReady)
	})
}

// firstAccepted returns the offset of the first message of a queue that this master can have accepted.
func (b *Broker) firstAccepted(topic string, queue int32) (int64, bool) {
	return b.queueOffset(topic, queue, b.node.AcceptedFrom())
}

// limitProgress sets progress beyond the end of its queue back to the end, when a master has started. A power cut can cost
// the end of the log. New messages get the offsets of the lost ones. Running consumers, which may have read ahead, return
// to their progress. Consumers can commit afterwards.
func (b *Broker) limitProgress() {
	if b.progressLimited.Load() {
		return
	}
	defer b.progressLimited.Store(true)
	lags, lost := b.progress().Lags(b.firstAccepted), false
	for _, lag := range lags {
		lost = lost || lag.Offset > lag.End
	}
	if !lost {
		return
	}
	b.o.Logger.Warn("the end of the log is lost; consumers return to their progress, or to the ends of their queues")
	for _, lag := range lags {
		b.progress().Reset(lag.Topic, lag.Group, lag.QueueID, min(lag.Offset, lag.End))
	}
	b.save()
}

// progressWait limits how long a request waits for the progress of a starting master.
const progressWait = 3 * time.Second

// errStarting is the answer to consumers whose master compares its log with those of its replicas. Clients retry.
var errStarting = protocol.Refuse(remoting.SystemBusy, "the master is starting")

// awaitProgress waits until a starting master has the progress of its slaves. Those of this project have sent it before the
// master is ready.
func (b *Broker) awaitProgress() error {
	if !b.node.IsMaster() {
		return nil
	}
	select {
	case <-b.progressReady:
		return nil
	case <-b.ctx.Done():
		return b.ctx.Err()
	case <-time.After(progressWait):
		return errStarting
	}
}

// mergeProgress merges the table of another broker.
func (b *Broker) mergeProgress(d replication.Document) error {
	offsets, err := progress.ParseOffsets(d.Name, d.Data)
	if err != nil {
		return err
	}
	for _, group := range b.progress().Merge(offsets) {
		b.consumers.Wake(clients.Pulls{Group: group})
	}
	return nil
}

// ResetOffset makes a group continue at an offset of a queue, which can be lower than its progress. All brokers with
// this name accept it, and send running consumers there. A slave of a RocketMQ broker refuses, because its master would
// not accept it.
func (b *Broker) ResetOffset(topic, group string, queue int32, offset int64) error {
	if b.o.Protocol == replication.RocketMQ {
		if err := b.requireMaster(); err != nil {
			return err
		}
	}
	if err := b.checkProgress(topic, group, queue); err != nil {
		return err
	}
	var valid bool
	b.pops.WithGroup(group, func() { valid = b.progress().Reset(topic, group, queue, offset) })
	if !valid {
		return protocol.Refuse(remoting.InvalidParameter, "offset %d of queue %s/%d is negative", offset, topic, queue)
	}
	b.traffic.ForgetPulls(topic, group, queue)
	b.consumers.Wake(clients.Pulls{Group: group, Topic: topic, Queue: queue})
	b.share()
	return nil
}

// commit stores the progress of a group.
func (b *Broker) commit(topic, group string, queue int32, offset int64) error {
	if b.node.IsMaster() && !b.progressLimited.Load() {
		return errStarting
	}
	if err := b.checkProgress(topic, group, queue); err != nil {
		return err
	}
	if !b.progress().Commit(topic, group, queue, offset) {
		return protocol.Refuse(remoting.InvalidParameter, "offset %d of queue %s/%d is negative", offset, topic, queue)
	}
	return nil
}

// positionBytes is the approximate size of a position in consumerOffset.json, besides the names.
const positionBytes = 64

// checkProgress returns an error if a group cannot have progress on a queue: the queue or the group does not exist, or
// the table is full.
func (b *Broker) checkProgress(topic, group string, queue int32) error {
	config, ok := b.tables.Topic(topic)
	if !ok {
		return protocol.Refuse(remoting.TopicNotExist, "topic %s does not exist", topic)
	}
	if queues := max(config.ReadQueues, config.WriteQueues); queue < 0 || queue >= queues {
		return protocol.Refuse(remoting.InvalidParameter, "topic %s has no queue %d, but %d queues",
			topic, queue, queues)
	}
	if _, exists := b.tables.Group(group); !exists {
		return protocol.Refuse(remoting.SubscriptionGroupNotExist, "group %s does not exist", group)
	}
	if _, exists := b.offsets.consumers.Offset(topic, group, queue); exists {
		return nil
	}
	return b.offsets.reserve(2*(len(topic)+len(group)) + positionBytes)
}
