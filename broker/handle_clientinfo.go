package broker

import (
	"bytes"
	"context"
	"encoding/json"
	"regexp"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fastjson"
)

// Requests of administrators about connected clients. Source: AdminBrokerProcessor, Broker2Client.

// connection describes a client to an administrator.
type connection struct {
	ClientID   string `json:"clientId"`
	ClientAddr string `json:"clientAddr"`
	Language   string `json:"language"`
	Version    int32  `json:"version"`
}

func connectionOf(c clients.Client) connection {
	return connection{c.ID, c.Conn.RemoteAddr().String(), c.Language.String(), c.Version}
}

// connections handles GET_CONSUMER_CONNECTION_LIST. The answer has the members and subscriptions of a group.
func (b *Broker) connections(r *remoting.Request, answer *remoting.Command) error {
	group, _ := r.Fields.Get("consumerGroup")
	g, ok := b.consumers.Describe(group)
	if !ok {
		return protocol.Refuse(remoting.ConsumerNotOnline, "the consumer group[%s] not online", group)
	}
	var all []connection
	for _, m := range g.Members {
		all = append(all, connectionOf(m))
	}
	var err error
	answer.Body, err = json.Marshal(map[string]any{
		"connectionSet":     all,
		"consumeFromWhere":  g.ConsumeFromWhere,
		"consumeType":       g.ConsumeType,
		"messageModel":      g.MessageModel,
		"subscriptionTable": g.Subscriptions,
	})
	return err
}

// producerConnections handles GET_PRODUCER_CONNECTION_LIST.
func (b *Broker) producerConnections(r *remoting.Request, answer *remoting.Command) (err error) {
	group, _ := r.Fields.Get("producerGroup")
	var all []connection
	for _, p := range b.producers.Members(group) {
		all = append(all, connectionOf(p.Client))
	}
	if all == nil {
		return protocol.Refuse(remoting.SystemError, "the producer group[%s] not exist", group)
	}
	answer.Body, err = json.Marshal(map[string]any{"connectionSet": all})
	return err
}

// allProducers handles GET_ALL_PRODUCER_INFO.
func (b *Broker) allProducers(_ *remoting.Request, answer *remoting.Command) (err error) {
	groups := map[string][]any{}
	for _, group := range b.producers.GroupNames() {
		for _, p := range b.producers.Members(group) {
			groups[group] = append(groups[group], map[string]any{
				"clientId": p.ID, "remoteIP": "/" + p.Conn.RemoteAddr().String(), "language": p.Language.String(),
				"version": p.Version, "lastUpdateTimestamp": p.LastSeen.UnixMilli(),
			})
		}
	}
	answer.Body, err = json.Marshal(map[string]any{"data": groups})
	return err
}

// copyFields returns the named fields of a request. The others may have the administrator's signature, which a client
// must not get.
func copyFields(r *remoting.Request, names ...string) (fields remoting.Fields) {
	for _, name := range names {
		if v, ok := r.Fields.Get(name); ok {
			fields.Set(name, v)
		}
	}
	return fields
}

// relay sends a request to the consumer that it names, and copies the answer.
func (b *Broker) relay(r *remoting.Request, answer *remoting.Command, fields remoting.Fields, body []byte) error {
	h := protocol.Header{Fields: r.Fields}
	group := h.String("consumerGroup")
	id := h.String("clientId")
	if h.Err != nil {
		return h.Err
	}
	conn := b.consumers.Conns(group, id)[id]
	if conn == nil {
		return protocol.Refuse(remoting.SystemError, "The Consumer <%s> <%s> not online", group, id)
	}
	fields = append(fields, copyFields(r, "consumerGroup", "clientId")...)
	got, err := callClient(b.ctx, conn, &remoting.Command{Code: r.Code, Fields: fields, Body: body})
	if err == nil {
		answer.Code, answer.Remark, answer.Body = got.Code, got.Remark, got.Body
	}
	return err
}

// runningInfo handles GET_CONSUMER_RUNNING_INFO: a consumer reports its settings, queues and rates.
func (b *Broker) runningInfo(r *remoting.Request, answer *remoting.Command) error {
	return b.relay(r, answer, copyFields(r, "jstackEnable"), nil)
}

// consumeDirectly handles CONSUME_MESSAGE_DIRECTLY: a consumer processes a stored message, and reports the result.
func (b *Broker) consumeDirectly(r *remoting.Request, answer *remoting.Command) error {
	v, err := b.recordOfID(r)
	if err != nil {
		return err
	}
	fields := copyFields(r, "msgId", "topic")
	fields.Set("brokerName", b.o.Name)
	return b.relay(r, answer, fields, v.Raw())
}

// queueWithOffset matches a member of a consumer's table of offsets. The table is not standard JSON: its names are
// objects.
var queueWithOffset = regexp.MustCompile(`\{[^{}]*\}:-?\d+`)

// consumerStatus handles INVOKE_BROKER_TO_GET_CONSUMER_STATUS. The answer has the offsets that the members of a group
// have in their memory. Members that fail to report them are omitted.
func (b *Broker) consumerStatus(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	group := h.String("group")
	h.String("topic") // required, and passed on below
	if h.Err != nil {
		return h.Err
	}
	conns := b.consumers.Conns(group, h.OptionalString("clientAddr"))
	if len(conns) == 0 {
		return protocol.Refuse(remoting.SystemError, "No Any Consumer online in the consumer group: [%s]", group)
	}
	tables := b.offsetsOfClients(r, conns)
	if len(tables) < len(conns) {
		protocol.MarkIncomplete(answer, "%d of %d consumers have reported their offsets", len(tables), len(conns))
	}
	w := &fastjson.Writer{}
	w.Object(func() {
		w.Name("consumerTable")
		w.Object(func() {
			fastjson.Sorted(tables, func(id string, table []byte) {
				w.Name(id)
				w.Object(func() { w.B = append(w.B, table...) })
			})
		})
	})
	answer.Body = w.B
	return nil
}

// statusTimeout is shorter than the 5 s that mqadmin waits for the offsets of all members.
const statusTimeout = 3 * time.Second

// offsetsOfClients returns the tables of offsets of consumers, by client id. It asks all at once, so that a stalled one
// does not delay the others.
func (b *Broker) offsetsOfClients(r *remoting.Request, conns map[string]*remoting.Conn) map[string][]byte {
	ctx, cancel := context.WithTimeout(b.ctx, statusTimeout)
	defer cancel()
	var (
		calls  sync.WaitGroup
		mu     sync.Mutex // guards tables
		tables = map[string][]byte{}
	)
	ticket := r.Ticket()
	for id, conn := range conns {
		if ticket.AddMemory(goroutineBytes) != nil {
			break
		}
		calls.Go(func() {
			request := &remoting.Command{Code: remoting.GetConsumerStatusFromClient}
			request.Fields = copyFields(r, "group", "topic")
			got, err := callClient(ctx, conn, request)
			if err != nil || got.Code != remoting.Success || ticket.AddMemory(len(got.Body)) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			tables[id] = bytes.Join(queueWithOffset.FindAll(got.Body, protocol.MaxQueues), []byte{','})
		})
	}
	calls.Wait()
	return tables
}
