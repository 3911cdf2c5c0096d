package broker_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
)

func TestReplySucceedsOnlyIfProducerAccepts(t *testing.T) {
	const topic = "DefaultCluster_REPLY_TOPIC"
	b := open(t, broker.Options{})
	c := connect(t, b)
	handle := func(r *remoting.Request) {
		var answer remoting.Command
		switch string(r.Body) {
		case "refused":
			answer.Code = remoting.SystemError
		case "closed":
			r.Conn().Close()
		}
		_ = r.Ticket().Answer(&answer)
	}
	reply := func(to, body string) *remoting.Command {
		return c.ask(remoting.SendReplyMessageV2, body, "b", topic, "e", 0, "f", 0, "g", 1, "h", 0, "i", properties("REPLY_TO_CLIENT", to))
	}
	ann := shopProducer(t, b, handle)
	wantCode(t, reply("ann", "accepted"), remoting.Success)
	wantCode(t, reply("ann", "refused"), remoting.SystemError)
	wantCode(t, reply("bob", "unknown"), remoting.SystemError)
	ann.ask(remoting.UnregisterClient, "", "clientID", "ann", "producerGroup", "shop")
	wantCode(t, reply("ann", "left"), remoting.SystemError)
	shopProducer(t, b, handle)
	wantCode(t, reply("ann", "closed"), remoting.SystemError)
	wantStored(t, b, topic, "accepted")
}
