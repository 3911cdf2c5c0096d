package cluster_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/message"
)

const (
	topic   = "Numbers"
	group   = "readers"
	queues  = 4
	timeout = 3 * time.Second // of a call, as in RocketMQ's clients
)

// client is a client of the cluster on its own host. Like RocketMQ's clients it asks one name server until that fails.
type client struct {
	*host
	names   []string // addresses of the name servers; the first one is asked
	conns   map[string]*remoting.Conn
	brokers map[int64]string // addresses by broker id, from the last route
	limit   time.Duration    // of a call; 0: timeout
}

func (c *cluster) newClient(name string) *client {
	k := &client{host: newHost(c.t, name), conns: map[string]*remoting.Conn{}}
	for _, n := range c.names {
		k.names = append(k.names, n.at(namesPort))
	}
	c.clients = append(c.clients, k)
	return k
}

// call sends a request and waits for the answer up to the client's limit. It closes a connection with an error.
func (k *client) call(address string, request *remoting.Command) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(k.limit, timeout))
	defer cancel()
	conn := k.conns[address]
	if conn == nil {
		var err error
		if conn, err = k.dial(ctx, address); err != nil {
			return nil, err
		}
		k.conns[address] = conn
	}
	request.Language = remoting.Go
	answer, err := conn.Call(ctx, request)
	if err != nil {
		conn.Close()
		delete(k.conns, address)
	}
	return answer, err
}

func (k *client) close() {
	for _, conn := range k.conns {
		conn.Close()
	}
	clear(k.conns)
}

// route asks a name server for the brokers of the topic. After an error the next one is asked.
func (k *client) route() error {
	request := brokertest.Request(remoting.GetRouteByTopic, "", "topic", topic, "acceptStandardJsonOnly", true)
	answer, err := k.call(k.names[0], request)
	err = succeeds(answer, err)
	var route struct {
		BrokerDatas []struct {
			BrokerAddrs map[int64]string `json:"brokerAddrs"`
			Acting      bool             `json:"enableActingMaster"`
		} `json:"brokerDatas"`
	}
	if err == nil {
		err = json.Unmarshal(answer.Body, &route)
	}
	if err != nil || len(route.BrokerDatas) == 0 {
		k.names = append(k.names[1:], k.names[0])
		return err
	}
	k.brokers = route.BrokerDatas[0].BrokerAddrs
	if route.BrokerDatas[0].Acting { // the id 0 is a slave
		delete(k.brokers, 0)
	}
	return nil
}

// send sends a message once and returns the event for the history. Its node is an address: that of the broker that
// has stored the message, which differs from the given one after forwarding.
func (k *client) send(address string, number, queue int, size int) event {
	e := event{kind: send, node: address, number: number, place: place{queue: queue}, outcome: unknown}
	body := fmt.Sprint(number, " ", strings.Repeat("x", size))
	answer, err := k.call(address, brokertest.Send(topic, queue, body, "d", queues, "g", time.Now().UnixMilli()))
	switch {
	case err != nil:
		e.text = err.Error()
	case answer.Code == remoting.Success:
		e.outcome, e.offset = acknowledged, field(answer, "queueOffset")
		e.node, e.physical = placeOf(brokertest.Field(answer, "msgId"))
	case answer.Code == remoting.SystemBusy || answer.Code == remoting.ServiceNotAvailable:
		e.outcome, e.text = refused, answer.Remark
	default:
		e.text = fmt.Sprintf("code %d: %s", answer.Code, answer.Remark)
	}
	return e
}

// placeOf returns the broker's address and the physical offset in a message id. Those of an invalid id break the
// order of the history.
func placeOf(id string) (address string, physical int64) {
	b, err := hex.DecodeString(id)
	if err != nil || len(b) != 16 {
		return id, 0
	}
	host := netip.AddrPortFrom(netip.AddrFrom4([4]byte(b)), binary.BigEndian.Uint16(b[6:]))
	return host.String(), int64(binary.BigEndian.Uint64(b[8:]))
}

// pulled is the answer to a pull.
type pulled struct {
	code    int32
	next    int64 // queue offset to continue at
	broker  int64 // id of the broker to continue at
	numbers []int // of the messages
	offsets []int64
}

// pull receives messages from a queue offset on, without waiting for new ones.
func (k *client) pull(address string, queue int, offset int64) (p pulled, err error) {
	a, err := k.call(address, brokertest.Pull(group, topic, queue, offset))
	if err != nil {
		return p, err
	}
	if next, _ := a.Fields.Get("nextBeginOffset"); next == "" {
		return p, fmt.Errorf("code %d: %s", a.Code, a.Remark)
	}
	p = pulled{code: a.Code, next: field(a, "nextBeginOffset"), broker: field(a, "suggestWhichBrokerId")}
	for b := a.Body; a.Code == remoting.Success && len(b) > 0; {
		v, err := message.Decode(b)
		if err != nil {
			return p, err
		}
		text, _, _ := strings.Cut(string(v.Body()), " ")
		number, err := strconv.Atoi(text)
		if err != nil {
			return p, err
		}
		p.numbers, p.offsets = append(p.numbers, number), append(p.offsets, v.QueueOffset())
		b = b[v.Size():]
	}
	return p, nil
}

// progress returns the offset that a node has for the consumer, 0 if it has none.
func (k *client) progress(address string, queue int) (int64, error) {
	a, err := k.call(address, brokertest.Committed(group, topic, queue))
	switch {
	case err != nil:
		return 0, err
	case a.Code == remoting.QueryNotFound:
		return 0, nil
	case a.Code != remoting.Success:
		return 0, fmt.Errorf("code %d: %s", a.Code, a.Remark)
	}
	return field(a, "offset"), nil
}

func (k *client) commit(address string, queue int, offset int64) error {
	return succeeds(k.call(address, brokertest.Commit(group, topic, queue, offset)))
}

// heartbeat makes the consumer known to a broker.
func (k *client) heartbeat(address string) error {
	body := fmt.Sprintf(`{"clientID":%q,"consumerDataSet":[{"consumeFromWhere":"CONSUME_FROM_FIRST_OFFSET","consumeType":"CONSUME_PASSIVELY","groupName":%q,`+
		`"messageModel":"CLUSTERING","subscriptionDataSet":[{"expressionType":"TAG","subString":"*","subVersion":1,"topic":%q}]}],"producerDataSet":[]}`, k.name, group, topic)
	return succeeds(k.call(address, brokertest.Request(remoting.HeartBeat, body)))
}

var succeeds = brokertest.Err

// The archive is a topic that has one message and one consumer group, and is not used afterwards.
const (
	archiveTopic  = "Archive"
	archiveGroup  = "archivists"
	archiveQueues = 3
)

func (k *client) archive(address string) error {
	settings := fmt.Sprintf(`{"groupName":%q,"consumeEnable":true}`, archiveGroup)
	for _, request := range []*remoting.Command{
		brokertest.CreateTopic(archiveTopic, archiveQueues),
		brokertest.Send(archiveTopic, 2, "x", "d", 1),
		brokertest.Request(remoting.UpdateAndCreateGroup, settings),
		brokertest.Commit(archiveGroup, archiveTopic, 2, 1),
	} {
		if err := succeeds(k.call(address, request)); err != nil {
			return err
		}
	}
	return nil
}

// archived returns what a node lacks of the archive.
func (k *client) archived(address string) error {
	a, err := k.call(address, brokertest.Request(remoting.GetTopicConfig, "", "topic", archiveTopic))
	if err := succeeds(a, err); err != nil {
		return err
	}
	var config struct{ ReadQueueNums int }
	if err := json.Unmarshal(a.Body, &config); err != nil || config.ReadQueueNums != archiveQueues {
		return fmt.Errorf("%s has the configuration %s, %w", archiveTopic, a.Body, err)
	}
	a, err = k.call(address, brokertest.Committed(archiveGroup, archiveTopic, 2, "setZeroIfNotFound", false))
	if err := succeeds(a, err); err != nil {
		return err
	}
	if offset := field(a, "offset"); offset != 1 {
		return fmt.Errorf("the progress of %s is %d", archiveGroup, offset)
	}
	return nil
}

// state is what a node reports of itself.
type state struct {
	leads bool
	epoch int64
	end   int64 // of the log that consumers see, as a physical offset
}

func (k *client) state(address string) (s state, err error) {
	a, err := k.call(address, brokertest.Request(remoting.GetBrokerRuntimeInfo, ""))
	if err != nil {
		return s, err
	}
	id, idErr := brokertest.Figure(a, "brokerId")
	epoch, epochErr := brokertest.Figure(a, "logEpoch")
	end, endErr := brokertest.Figure(a, "commitLogMaxOffset")
	return state{id == 0, epoch, end}, cmp.Or(idErr, epochErr, endErr)
}

func field(c *remoting.Command, name string) int64 {
	n, err := strconv.ParseInt(brokertest.Field(c, name), 10, 64)
	if err != nil {
		return -1
	}
	return n
}
