package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/broker/routing"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
)

// RocketMQ's replication protocol transfers only the log. Its slaves copy the tables of their master by requests. Its
// brokers never return the progress that consumers have committed at a slave, so this broker does it for them: as a slave
// it sends that progress to its master, and as a master it queries its slaves.

const (
	// copyInterval is the time between copies of a RocketMQ master's tables. RocketMQ's slaves copy them every 10 s.
	copyInterval = 3 * time.Second
	// copyRetryInterval is shorter: the master needs the progress of its consumers before they are back.
	copyRetryInterval = 200 * time.Millisecond
	// slavesTimeout limits the queries of RocketMQ's slaves when a master starts.
	slavesTimeout = 3 * time.Second
)

// copiedTables are the requests for the tables of a master, with the names of the documents that have the same content.
var copiedTables = []struct {
	code int32
	name string
}{
	{remoting.GetAllTopicConfig, docTopics},
	{remoting.GetAllGroupConfig, docGroups},
	{remoting.GetAllDelayOffset, docDelays},
}

// copyTables copies the tables of a RocketMQ master again and again, until ctx ends. Source: SlaveSynchronize.
func (b *Broker) copyTables(ctx context.Context) {
	logged := ""
	for next := time.Duration(0); pause(ctx, next); {
		next = copyInterval
		master := b.master.Load()
		if master == nil || b.node.IsMaster() {
			continue
		}
		if err := b.copyTablesFrom(ctx, master.MasterAddress); err != nil && ctx.Err() == nil {
			next = copyRetryInterval
			if err.Error() != logged {
				logged = err.Error()
				b.o.Logger.Warn("copying the tables of the master failed, retrying", "error", err)
			}
		}
	}
}

// copyTablesFrom copies all tables that it can.
func (b *Broker) copyTablesFrom(ctx context.Context, master string) error {
	ctx, cancel := context.WithTimeout(ctx, copyInterval)
	defer cancel()
	address, err := slavePort(master)
	if err != nil {
		return err
	}
	conn, err := b.dial(ctx, address)
	if err != nil {
		return err
	}
	defer conn.Close()
	err = b.exchangeProgress(ctx, conn)
	for _, table := range copiedTables {
		answer, failed := call(ctx, conn, table.code)
		if failed == nil {
			failed = b.receiveTable(replication.Document{Name: table.name, Data: answer.Body}, true)
		}
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", table.name, failed))
		}
	}
	return err
}

// slavePort returns the address at which a broker serves its slaves. Source: MixAll.brokerVIPChannel.
func slavePort(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	n, err := strconv.Atoi(port)
	return net.JoinHostPort(host, strconv.Itoa(n-2)), err
}

// exchangeProgress merges the progress of a RocketMQ master, and sends it what it lacks.
func (b *Broker) exchangeProgress(ctx context.Context, master *remoting.Conn) error {
	h := brokerStats(ctx, master)
	start := h.Int64("bootTimestamp")
	offsets, err := offsetsOf(ctx, master)
	if err = errors.Join(h.Err, err); err != nil {
		return fmt.Errorf("progress: %w", err)
	}
	for key, queues := range b.progress().MergeRocketMQMaster(offsets, start) {
		for queue, offset := range queues {
			accepted, err := sendProgress(ctx, master, key, queue, offset)
			if refused := (protocol.Refusal{}); err != nil && !errors.As(err, &refused) {
				return fmt.Errorf("progress: %w", err)
			}
			b.progress().Sent(key, queue, offset, accepted) // also if the master has deleted the group or topic
		}
	}
	return nil
}

// sendProgress commits the progress of a group at a master. accepted is at most the end of the master's queue, because
// other messages will follow there.
func sendProgress(ctx context.Context, master *remoting.Conn, key progress.Key, queue int32, offset int64) (accepted int64, err error) {
	topic, group := key.Split()
	fields := []string{"topic", topic, "queueId", strconv.Itoa(int(queue))}
	answer, err := call(ctx, master, remoting.GetMaxOffset, fields...)
	if err != nil {
		return offset, err
	}
	h := protocol.Header{Fields: answer.Fields}
	if accepted = min(offset, h.Int64("offset")); h.Err != nil {
		return offset, h.Err
	}
	_, err = call(ctx, master, remoting.UpdateConsumerOffset, append(fields, "consumerGroup", group, "commitOffset", strconv.FormatInt(accepted, 10))...)
	return accepted, err
}

// querySlaves merges the progress that consumers have committed at RocketMQ's slaves while this master was away. Slaves of
// this project send it themselves.
func (b *Broker) querySlaves(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, slavesTimeout)
	defer cancel()
	slaves, err := b.names.Brokers(ctx, b.o.Name)
	others := b.others.known()
	maps.DeleteFunc(slaves, func(id int64, address string) bool {
		_, known := others[id]
		return known || id == routing.MasterID || address == b.address
	})
	var mu sync.Mutex // guards err
	var queries sync.WaitGroup
	for id, address := range slaves {
		queries.Go(func() {
			if failed := b.querySlave(ctx, address); failed != nil {
				mu.Lock()
				defer mu.Unlock()
				err = errors.Join(err, fmt.Errorf("slave %d at %s: %w", id, address, failed))
			}
		})
	}
	queries.Wait()
	if err != nil && ctx.Err() == nil {
		b.o.Logger.Warn("progress that consumers have committed at slaves may be missing", "error", err)
	}
}

func (b *Broker) querySlave(ctx context.Context, address string) error {
	slave, err := b.dial(ctx, address)
	if err != nil {
		return err
	}
	defer slave.Close()
	offsets, err := offsetsOf(ctx, slave)
	if err != nil {
		return err
	}
	for key, queues := range offsets.Table {
		topic, _ := key.Split()
		for queue, offset := range queues {
			if end, ok := b.firstAccepted(topic, queue); ok { // the slave may have messages that are lost here
				queues[queue] = min(offset, end)
			}
		}
	}
	b.progress().Merge(offsets)
	return nil
}

// offsetsOf returns the progress of all groups at another broker.
func offsetsOf(ctx context.Context, broker *remoting.Conn) (*progress.Offsets, error) {
	answer, err := call(ctx, broker, remoting.GetAllConsumerOffset)
	if err != nil {
		return nil, err
	}
	return progress.ParseOffsets(broker.RemoteAddr().String(), answer.Body)
}

// brokerStats returns the statistics of another broker.
func brokerStats(ctx context.Context, broker *remoting.Conn) (h protocol.Header) {
	answer, err := call(ctx, broker, remoting.GetBrokerRuntimeInfo)
	var info struct{ Table map[string]string }
	if err == nil {
		err = json.Unmarshal(answer.Body, &info)
	}
	h.Err = err
	for name, value := range info.Table {
		h.Fields.Set(name, value)
	}
	return h
}

// dial connects to another broker.
func (b *Broker) dial(ctx context.Context, address string) (*remoting.Conn, error) {
	return remoting.Dial(ctx, address, remoting.Options{Credentials: b.o.Users.Admin()})
}

// call sends a request with fields, given as names and values in turn. An answer other than success is an error.
func call(ctx context.Context, conn *remoting.Conn, code int32, fields ...string) (*remoting.Command, error) {
	cmd := &remoting.Command{Code: code, Version: remoting.Version}
	for i := 0; i < len(fields); i += 2 {
		cmd.Fields.Set(fields[i], fields[i+1])
	}
	answer, err := conn.Call(ctx, cmd)
	if err == nil && answer.Code != remoting.Success {
		err = protocol.Refusal{Code: answer.Code, Remark: answer.Remark}
	}
	return answer, err
}
