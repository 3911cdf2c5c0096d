package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/message"
	"golang.org/x/sync/errgroup"
)

// brokerSettings are the lines of broker.conf that warmlog and RocketMQ share.
func brokerSettings(s site) []string {
	host := s.address.Addr().String()
	return []string{
		"brokerName=broker-a", "storePathRootDir=" + s.data,
		"bindAddress=" + host, "brokerIP1=" + host, "brokerIP2=" + host,
		fmt.Sprint("listenPort=", s.address.Port()), fmt.Sprint("haListenPort=", s.address.Port()+1),
	}
}

func warmlogCommand(_ context.Context, s site) ([]string, error) {
	settings, err := s.writeSettings(brokerSettings(s)...)
	return []string{s.programs.Warmlog, "serve", "-c", settings, "--name-service="}, err
}

// electedCommand starts one of several brokers with voters. The first one begins the log, and so becomes the master.
func electedCommand(ctx context.Context, s site) ([]string, error) {
	line, err := warmlogCommand(ctx, s)
	return append(line, fmt.Sprint("--broker-id=", s.index+1), fmt.Sprint("--init=", s.index == 0),
		"--lease=raft://"+strings.Join(s.voters, ","), "--voter="+s.voters[s.index], "--http="+s.probes), err
}

// dialElected waits until all brokers are in sync, because only then does a send wait for a slave by default.
func dialElected(ctx context.Context, sites []site) (client, error) {
	for _, s := range sites {
		if err := await(ctx, func() error { return probe(ctx, "http://"+s.probes+"/readyz") }); err != nil {
			return nil, err
		}
	}
	return dialRemoting(ctx, sites)
}

func probe(ctx context.Context, url string) error {
	question, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	answer, err := http.DefaultClient.Do(question)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s has the status %s", url, answer.Status)
	}
	return nil
}

func rocketMQCommand(_ context.Context, s site) ([]string, error) {
	// RocketMQ would refuse sends that have waited for 200 ms, and all sends while an append takes 1 s.
	settings, err := s.writeSettings(append(brokerSettings(s), "flushDiskType=ASYNC_FLUSH",
		"waitTimeMillsInSendQueue=60000", "osPageCacheBusyTimeOutMills=60000")...)
	line := slices.Clone(javaHeap)
	for _, name := range []string{"java.lang", "java.nio", "sun.nio.ch", "jdk.internal.ref"} {
		line = append(line, "--add-opens", "java.base/"+name+"=ALL-UNNAMED")
	}
	return append(line, "-Duser.home="+s.home, "-Drocketmq.home.dir="+s.home, "-cp", s.programs.RocketMQClassPath,
		"org.apache.rocketmq.broker.BrokerStartup", "-c", settings), err
}

// remotingClient speaks RocketMQ's protocol as the Java client does by default: with headers in JSON, a request for
// each message, and pulls of 32 messages that commit the offset. Each pull goes to the broker that the last
// answer has named.
type remotingClient struct {
	sites []site
	conn  *remoting.Conn // to the master
}

func dialRemoting(ctx context.Context, sites []site) (client, error) {
	conn, err := remoting.Dial(ctx, sites[0].address.String(), remoting.Options{})
	return remotingClient{sites, conn}, err
}

func (c remotingClient) close() { _ = c.conn.Close() } // never fails

// request returns a command whose fields are names and values in turn.
func request(code int32, fields ...string) *remoting.Command {
	c := &remoting.Command{Code: code, Version: remoting.Version, Encoding: remoting.JSON}
	c.Fields = make(remoting.Fields, 0, len(fields)/2)
	for pair := range slices.Chunk(fields, 2) {
		c.Fields = append(c.Fields, remoting.Field{Name: pair[0], Value: pair[1]})
	}
	return c
}

func refusal(answer *remoting.Command) error {
	return fmt.Errorf("code %d: %s", answer.Code, answer.Remark)
}

// call sends a request that must succeed.
func (c remotingClient) call(ctx context.Context, command *remoting.Command) error {
	answer, err := c.conn.Call(ctx, command)
	if err == nil && answer.Code != remoting.Success {
		return refusal(answer)
	}
	return err
}

func (c remotingClient) createTopic(ctx context.Context, topic string) error {
	return c.call(ctx, request(remoting.UpdateAndCreateTopic, "topic", topic, "defaultTopic", "TBW102",
		"readQueueNums", strconv.Itoa(queues), "writeQueueNums", strconv.Itoa(queues), "perm", "6",
		"topicFilterType", "SINGLE_TAG", "order", "false"))
}

func (c remotingClient) send(ctx context.Context, topic string, queue int, body []byte) error {
	// Source of the short names: SendMessageRequestHeaderV2.
	command := request(remoting.SendMessageV2, "a", "producers", "b", topic, "c", "TBW102", "d", "4",
		"e", strconv.Itoa(queue), "f", "0", "g", strconv.FormatInt(time.Now().UnixMilli(), 10), "h", "0",
		"i", "WAIT\x01true", "j", "0", "k", "false", "m", "false")
	command.Body = body
	return c.call(ctx, command)
}

func (c remotingClient) stopGroup(ctx context.Context, group string, topics []string) error {
	for _, topic := range topics {
		for queue := range queues {
			if err := c.call(ctx, pullRequest(group, topic, queue, 0)); err != nil {
				return fmt.Errorf("pull queue %d of %s: %w", queue, topic, err)
			}
			commit := request(remoting.UpdateConsumerOffset,
				"consumerGroup", group, "topic", topic, "queueId", strconv.Itoa(queue), "commitOffset", "0")
			if err := c.call(ctx, commit); err != nil {
				return fmt.Errorf("commit queue %d of %s: %w", queue, topic, err)
			}
		}
	}
	return nil
}

func pullRequest(group, topic string, queue int, offset int64) *remoting.Command {
	const commit, suspend, subscription = 1, 2, 4 // source: PullSysFlag
	at := strconv.FormatInt(offset, 10)
	return request(remoting.PullMessage, "consumerGroup", group, "topic", topic, "queueId", strconv.Itoa(queue),
		"queueOffset", at, "commitOffset", at, "maxMsgNums", "32", "sysFlag", strconv.Itoa(commit|suspend|subscription),
		"suspendTimeoutMillis", "15000", "subscription", "*", "subVersion", "0", "expressionType", "TAG")
}

func (c remotingClient) consume(ctx context.Context, group string, topics []string, use func([]byte)) error {
	var conns []*remoting.Conn
	for _, s := range c.sites {
		conn, err := remoting.Dial(ctx, s.address.String(), remoting.Options{})
		if err != nil {
			return err
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	readers, ctx := errgroup.WithContext(ctx)
	for _, topic := range topics {
		for queue := range queues {
			readers.Go(func() error {
				return fmt.Errorf("queue %d of %s: %w", queue, topic, pullQueue(ctx, conns, group, topic, queue, use))
			})
		}
	}
	return readers.Wait()
}

// pullQueue reads a queue until an error occurs. A skipped message is one.
func pullQueue(
	ctx context.Context, conns []*remoting.Conn, group, topic string, queue int, use func([]byte),
) error {
	var offset int64
	conn := conns[0]
	for {
		answer, err := conn.Call(ctx, pullRequest(group, topic, queue, offset))
		if err != nil {
			return err
		}
		// A pull without messages is repeated, unless the broker refuses it or moves the offset.
		next, _ := answer.Fields.Get("nextBeginOffset")
		if answer.Code != remoting.Success && next != strconv.FormatInt(offset, 10) {
			return refusal(answer)
		}
		conn = conns[suggestedBroker(answer, len(conns))]
		for records := answer.Body; len(records) > 0; offset++ {
			record, err := message.Decode(records)
			if err != nil {
				return err
			}
			if record.QueueOffset() != offset {
				return fmt.Errorf("received message %d instead of %d", record.QueueOffset(), offset)
			}
			use(record.Body())
			records = records[len(record.Raw()):]
		}
	}
}

// suggestedBroker returns the index of the broker for the next pull. The id 0 stands for the master. As in the Java
// client, so does the id of an unknown broker.
func suggestedBroker(answer *remoting.Command, brokers int) int {
	text, _ := answer.Fields.Get("suggestWhichBrokerId")
	if id, err := strconv.Atoi(text); err == nil && 1 <= id && id <= brokers {
		return id - 1
	}
	return 0
}
