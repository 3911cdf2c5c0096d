package broker_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
)

func TestDefaultModeAppliesToGroupsWithoutTheirOwn(t *testing.T) {
	t.Parallel()
	o := broker.Options{Dir: t.TempDir()}
	b := begin(t, o)
	c := connect(t, b)
	c.setUp("Orders", "")
	c.succeeds(
		c.ask(remoting.SetMessageRequestMode, `{"topic":"Orders","consumerGroup":"pulls","mode":"PULL"}`),
		c.ask(remoting.SetMessageRequestMode, `{"topic":"Orders","consumerGroup":"pops","mode":"POP"}`),
		c.ask(remoting.UpdateAndCreateGroup, `{"groupName":"pulls","retryMaxTimes":3}`))
	must(t, b.Close())

	o.PopByDefault, o.PopShare = true, 1
	b = open(t, o)
	for id := range 3 {
		c = connect(t, b)
		c.succeeds(c.ask(remoting.HeartBeat, fmt.Sprintf(
			`{"clientID":"%d","consumerDataSet":[{"groupName":"G"},{"groupName":"pulls"},{"groupName":"pops"}]}`, id)))
	}
	for _, row := range []struct{ group, topic, model, want string }{
		{"G", "Orders", "CLUSTERING", "[{POP {0}} {POP {1}} {POP {2}}]"},
		{"pops", "Orders", "CLUSTERING", "[{POP {-1}}]"},
		{"pulls", "Orders", "CLUSTERING", "[{PULL {0}} {PULL {1}}]"},
		{"G", "%RETRY%G", "CLUSTERING", "[{PULL {0}}]"},
		{"G", "Orders", "BROADCASTING", "[{PULL {0}} {PULL {1}} {PULL {2}} {PULL {3}}]"},
	} {
		var answer struct {
			MessageQueueAssignments []struct {
				Mode         string
				MessageQueue struct{ QueueID int }
			}
		}
		query := fmt.Sprintf(`{"topic":%q,"consumerGroup":%q,"clientId":"0","strategyName":"AVG","messageModel":%q}`,
			row.topic, row.group, row.model)
		must(t, json.Unmarshal(c.ask(remoting.QueryAssignment, query).Body, &answer))
		if got := fmt.Sprint(answer.MessageQueueAssignments); got != row.want {
			t.Errorf("%+v: got %s", row, got)
		}
	}
}
