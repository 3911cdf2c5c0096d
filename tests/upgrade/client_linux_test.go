package upgrade_test

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// fields are the header fields of a request.
type fields map[string]string

// with returns the fields of both.
func (f fields) with(more fields) fields {
	all := maps.Clone(f)
	maps.Copy(all, more)
	return all
}

func itoa(n int64) string { return strconv.FormatInt(n, 10) }

// client sends each request over a new connection, so it outlasts restarts of its broker.
type client struct {
	t       *testing.T
	address string
	user    remoting.Credentials
}

func (n *node) client() client { return client{t: n.t, address: n.address()} }

func request(code int32, body string, f fields) *remoting.Command {
	cmd := brokertest.Request(code, body)
	for name, value := range f {
		cmd.Fields.Set(name, value)
	}
	return cmd
}

func call(ctx context.Context, conn *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd.Language = remoting.Go
	answer, err := conn.Call(ctx, cmd)
	return answer, brokertest.Err(answer, err)
}

func (c client) try(cmd *remoting.Command) (*remoting.Command, error) {
	conn, err := remoting.Dial(c.t.Context(), c.address, remoting.Options{Credentials: c.user})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return call(c.t.Context(), conn, cmd)
}

// ask sends a request that must succeed.
func (c client) ask(cmd *remoting.Command) *remoting.Command {
	c.t.Helper()
	answer, err := c.try(cmd)
	if err != nil {
		c.t.Fatalf("request %d with %v: %v", cmd.Code, cmd.Fields, err)
	}
	return answer
}

// retry repeats a request until it succeeds.
func (c client) retry(cmd *remoting.Command) (answer *remoting.Command) {
	c.t.Helper()
	waitfor.Success(c.t, fmt.Sprintf("request %d at %s", cmd.Code, c.address), func() (err error) {
		answer, err = c.try(cmd)
		return err
	})
	return answer
}

// send returns the request for a message whose key is its body.
func send(topic string, id int32, body string, properties fields) *remoting.Command {
	var text strings.Builder
	for name, value := range (fields{"KEYS": body, "UNIQ_KEY": body}).with(properties) {
		text.WriteString(brokertest.Properties(name, value))
	}
	return brokertest.Send(topic, int(id), body, "i", text.String())
}

var field = brokertest.Field

func progressOf(group, topic string) fields {
	return fields{"consumerGroup": group, "topic": topic, "queueId": "0"}
}

func (c client) commit(group, topic string, offset int64) {
	c.t.Helper()
	c.ask(request(remoting.UpdateAndCreateGroup, fmt.Sprintf(`{"groupName":%q,"consumeEnable":true}`, group), nil))
	c.ask(brokertest.Commit(group, topic, 0, offset))
}

// await waits until a field in the answer to a request has a value.
func (c client) await(cmd *remoting.Command, name, want string) {
	c.t.Helper()
	waitfor.Equal(c.t, fmt.Sprintf("%s in the answer to %v at %s", name, cmd.Fields, c.address), want, func() string {
		answer, err := c.try(cmd)
		if err != nil {
			return err.Error()
		}
		return field(answer, name)
	})
}

// awaitProgress waits until a group has an offset in queue 0 of a topic.
func (c client) awaitProgress(group, topic string, offset int64) {
	c.t.Helper()
	c.await(brokertest.Committed(group, topic, 0), "offset", itoa(offset))
}

// logEnd returns the physical offset up to which the consumers of a broker see the log.
func (c client) logEnd() int64 {
	c.t.Helper()
	end, err := brokertest.Figure(c.ask(request(remoting.GetBrokerRuntimeInfo, "", nil)), "commitLogMaxOffset")
	storetest.Must(c.t, err)
	return end
}
