package upgrade_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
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

// refusal is an answer with another code than Success.
type refusal struct{ *remoting.Command }

func (r refusal) Error() string { return fmt.Sprintf("code %d: %s", r.Code, r.Remark) }

func request(code int32, body string, f fields) *remoting.Command {
	cmd := &remoting.Command{Code: code, Language: remoting.Go, Version: remoting.Version, Body: []byte(body)}
	for name, value := range f {
		cmd.Fields.Set(name, value)
	}
	return cmd
}

func call(ctx context.Context, conn *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	answer, err := conn.Call(ctx, cmd)
	if err == nil && answer.Code != remoting.Success {
		err = refusal{answer}
	}
	return answer, err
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
		text.WriteString(name + "\x01" + value + "\x02")
	}
	return request(remoting.SendMessageV2, body, fields{
		"a": "shop", "b": topic, "c": "TBW102", "d": "4", "e": itoa(int64(id)), "f": "0", "g": "1", "h": "0",
		"i": text.String(), "j": "0",
	})
}

func field(answer *remoting.Command, name string) string {
	text, _ := answer.Fields.Get(name)
	return text
}

func progressOf(group, topic string) fields {
	return fields{"consumerGroup": group, "topic": topic, "queueId": "0"}
}

func (c client) commit(group, topic string, offset int64) {
	c.t.Helper()
	c.ask(request(remoting.UpdateAndCreateGroup, fmt.Sprintf(`{"groupName":%q,"consumeEnable":true}`, group), nil))
	progress := progressOf(group, topic).with(fields{"commitOffset": itoa(offset)})
	c.ask(request(remoting.UpdateConsumerOffset, "", progress))
}

// awaitProgress waits until a group has an offset in queue 0 of a topic.
func (c client) awaitProgress(group, topic string, offset int64) {
	c.t.Helper()
	waitfor.Equal(c.t, "the progress at "+c.address, itoa(offset), func() string {
		answer, err := c.try(request(remoting.QueryConsumerOffset, "", progressOf(group, topic)))
		if err != nil {
			return err.Error()
		}
		return field(answer, "offset")
	})
}

// logEnd returns the physical offset up to which the consumers of a broker see the log.
func (c client) logEnd() int64 {
	c.t.Helper()
	var info struct {
		Table struct {
			End int64 `json:"commitLogMaxOffset,string"`
		}
	}
	if err := json.Unmarshal(c.ask(request(remoting.GetBrokerRuntimeInfo, "", nil)).Body, &info); err != nil {
		c.t.Fatal(err)
	}
	return info.Table.End
}
