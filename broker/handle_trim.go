package broker

import (
	"encoding/json"
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/node/purge"
	"github.com/warmlog/warmlog/internal/store/readers"
	"github.com/warmlog/warmlog/internal/store/work"
)

// trim handles WARMLOG_TRIM, the request of the command trim. A refusal means that nothing was trimmed. Once the trims
// have begun, the answer is a success whose body says which of them have failed.
func (b *Broker) trim(r *remoting.Request, answer *remoting.Command) error {
	request, err := purge.ParseRequest(r.Body)
	switch {
	case err != nil:
		return protocol.Refuse(remoting.InvalidParameter, "%v", err)
	case protocol.IsSystemTopic(request.Topic):
		return protocol.Refuse(remoting.InvalidParameter, "topic %s is reserved for the broker", request.Topic)
	case !b.replication.IsMaster():
		return b.referToMaster()
	}
	result, err := b.runTrim(request)
	if err != nil {
		return err
	}
	if request.DryRun {
		result.AddUnread(b.positionsIn(request.Topic, result))
	} else {
		b.logTrim(r, &request, result)
	}
	answer.Body, err = json.Marshal(result)
	return err
}

// referToMaster returns the refusal of a slave. Unlike a deletion, a trim is not passed on: only the tool sends it, and
// the master's log should name the real client.
func (b *Broker) referToMaster() error {
	if address := b.router.Master().ClientAddress; address != "" && b.router.Follows() {
		return protocol.Refuse(remoting.ServiceNotAvailable, "this broker is a slave: trim at its master, %s", address)
	}
	return protocol.Refuse(remoting.ServiceNotAvailable, "this broker is a slave, and has no master at present")
}

func (b *Broker) runTrim(request purge.Request) (*purge.Result, error) {
	p, err := purge.Select(b.ctx, b.store, request)
	switch {
	case errors.Is(err, warmlog.ErrUnknownQueue):
		return b.trimUnusedQueues(request)
	case errors.Is(err, warmlog.ErrInvalid):
		return nil, protocol.Refuse(remoting.InvalidParameter, "%v", err)
	case err != nil:
		return nil, err
	}
	result := p.Run(b.ctx)
	p.DeleteSegments(b.ctx, result)
	return result, nil
}

// trimUnusedQueues returns the result for queues that the store lacks. That is no error if their topic has them: the
// store creates a queue with its first message.
func (b *Broker) trimUnusedQueues(request purge.Request) (*purge.Result, error) {
	topic, exists := b.tables.Topic(request.Topic)
	var id int32
	if request.Queue != nil {
		id = *request.Queue
	}
	switch {
	case !exists:
		return nil, protocol.Refuse(remoting.TopicNotExist, "topic %q does not exist", request.Topic)
	case id >= max(topic.ReadQueues, topic.WriteQueues):
		return nil, protocol.Refuse(remoting.InvalidParameter, "topic %s has no queue %d", request.Topic, id)
	case request.Below != nil && *request.Below > 0:
		return nil, protocol.Refuse(remoting.InvalidParameter, "queue %s/%d ends at 0", request.Topic, id)
	}
	return &purge.Result{Queues: []purge.Queue{{ID: id}}}, nil
}

// positionsIn returns the positions of the groups that retention would report for a topic. It also looks at the queues
// of a result that the topic no longer has.
func (b *Broker) positionsIn(name string, result *purge.Result) *readers.Topic {
	topic, _ := b.tables.Topic(name)
	list := readers.List{}
	add := func(queue int32) {
		groups := b.offsets.Readers(name, queue)
		if groups == nil {
			return
		}
		for group, offset := range groups {
			if offset != readers.Never { // that of a deleted group
				list.Add(readers.Named, work.Position{Group: group, Topic: name, QueueID: queue, Offset: offset})
			}
		}
	}
	for queue := range min(topic.ReadQueues, protocol.MaxQueues) {
		add(queue)
	}
	for _, q := range result.Queues {
		if q.ID >= topic.ReadQueues {
			add(q.ID)
		}
	}
	return list[name]
}

// logTrim logs who has trimmed what. Without access control, the name in a request proves nothing.
func (b *Broker) logTrim(r *remoting.Request, request *purge.Request, result *purge.Result) {
	logger := logqueue.Audit(b.o.Logger).With("address", clientAddress(r.Conn()))
	if b.o.Users != nil {
		logger = logger.With("user", r.AccessKey())
	}
	logger = logger.With("topic", request.Topic, "selection", request.Selection(),
		"queues", len(result.Queues), "messages", result.Trimmed())
	if result.Failure != "" {
		logger.Warn("a trim is incomplete", "failedQueues", len(result.Failed), "error", result.Failure)
		return
	}
	logger.Info("messages trimmed")
}
