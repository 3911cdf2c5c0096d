package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// This file is for a slave of a RocketMQ broker. RocketMQ's replication protocol transfers only the log, so the slave
// copies the tables by requests. The master never asks for the progress that consumers have committed at a slave, so
// the slave sends it.

const (
	// copyInterval is the time between copies of a RocketMQ master's tables. RocketMQ's slaves copy them every 10 s.
	copyInterval = 3 * time.Second
	// copyRetryInterval is shorter: the master needs the progress of its consumers before they are back.
	copyRetryInterval = 200 * time.Millisecond
)

// copiedTables are the requests for the tables of a master.
var copiedTables = []struct {
	code int32
	name string
}{
	{remoting.GetAllTopicConfig, metadata.TopicsTable},
	{remoting.GetAllGroupConfig, metadata.GroupsTable},
	{remoting.GetAllDelayOffset, metadata.DelaysTable},
}

// copyTablesLoop copies the tables of a RocketMQ master, until the cluster is closed. Source: SlaveSynchronize.
func (c *Cluster) copyTablesLoop() {
	c.names.Wait(c.ctx) // the answer names the master
	logged := ""
	for next := time.Duration(0); wake.Pause(c.ctx, next); {
		next = copyInterval
		master := c.master.Load()
		if master == nil || c.replication.IsMaster() {
			// Without a registered master no topics ever arrive, and the ages of the options are all there is.
			c.topicsUncopied.Store(nil)
			continue
		}
		err := c.copyTables(master.MasterAddress)
		if err == nil || c.ctx.Err() != nil {
			continue
		}
		next = copyRetryInterval
		if err.Error() != logged {
			logged = err.Error()
			c.o.Logger.Warn("copying the tables of the master failed, retrying", "error", err)
		}
	}
}

// copyTables copies all tables that it can.
func (c *Cluster) copyTables(master string) (err error) {
	hasTopics := false
	defer func() { c.noteCopy(hasTopics, err) }()
	ctx, cancel := context.WithTimeout(c.ctx, copyInterval)
	defer cancel()
	address, err := slavePort(master)
	if err != nil {
		return err
	}
	conn, err := c.dial(ctx, address)
	if err != nil {
		return err
	}
	defer conn.Close()
	var failures []error
	if err := c.exchangeProgress(ctx, conn); err != nil {
		failures = append(failures, fmt.Errorf("progress: %w", err))
	}
	for _, table := range copiedTables {
		answer, err := call(ctx, conn, table.code, nil)
		if err == nil {
			err = c.mergeTable(table.name, answer.Body, true)
		}
		hasTopics = hasTopics || err == nil && table.name == metadata.TopicsTable
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", table.name, err))
		}
	}
	return errors.Join(failures...)
}

var errNotCopiedYet = errors.New("this slave has not copied the topics of its master yet")

// noteCopy records whether an attempt to copy the tables has got the topics.
func (c *Cluster) noteCopy(hasTopics bool, cause error) {
	if !hasTopics {
		c.topicsUncopied.Store(new(fmt.Errorf("this slave cannot copy the topics of its master: %w", cause)))
		return
	}
	if c.o.Tables.AcceptAges() {
		c.saving.Request()
	}
	c.topicsUncopied.Store(nil)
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

// exchangeProgress merges the progress of a RocketMQ master, and sends it the positions that it lacks.
func (c *Cluster) exchangeProgress(ctx context.Context, master *remoting.Conn) error {
	start, startErr := queryStatistic(ctx, master, "bootTimestamp")
	theirs, offsetsErr := queryOffsets(ctx, master)
	if err := errors.Join(startErr, offsetsErr); err != nil {
		return err
	}
	for key, queues := range c.offsets.Current().MergeRocketMQMaster(theirs, start) {
		for queue, offset := range queues {
			accepted, err := sendProgress(ctx, master, key, queue, offset)
			if err != nil && !errors.As(err, new(protocol.Refusal)) {
				return err
			}
			c.offsets.Current().Sent(key, queue, offset, accepted) // also if the master has deleted the group or topic
		}
	}
	return nil
}

// sendProgress commits the progress of a group at a master. It returns the committed offset. That is at most the end of
// the master's queue, because other messages will follow there.
func sendProgress(ctx context.Context, to *remoting.Conn, key tables.Key, queue int32, offset int64) (int64, error) {
	topic, group := key.Names()
	fields := remoting.Fields{{Name: "topic", Value: topic}, {Name: "queueId", Value: strconv.Itoa(int(queue))}}
	answer, err := call(ctx, to, remoting.GetMaxOffset, slices.Clone(fields))
	if err != nil {
		return offset, err
	}
	h := protocol.Header{Fields: answer.Fields}
	accepted := min(offset, h.Int64("offset"))
	if h.Err != nil {
		return offset, h.Err
	}
	fields.Set("consumerGroup", group)
	fields.Set("commitOffset", strconv.FormatInt(accepted, 10))
	_, err = call(ctx, to, remoting.UpdateConsumerOffset, fields)
	return accepted, err
}
