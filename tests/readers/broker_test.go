package readers_test

import (
	"fmt"
	"math"
	"strconv"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The readers of a broker.

// pullers is the group of all pulls at a broker. They name their offsets, and commit none.
const pullers = "pullers"

// numberIn returns a field of an answer, or 0.
func numberIn(answer *remoting.Command, name string) int64 {
	n, _ := strconv.ParseInt(brokertest.Field(answer, name), 10, 64)
	return n
}

func (r *reading) refused(answer *remoting.Command) {
	r.report(fmt.Sprintf("code %d: %s", answer.Code, answer.Remark))
}

// brokerPull pulls like a client: each answer names the broker for the next pull.
func brokerPull(r *reading) {
	brokers := map[int64]*place{0: r.master, 1: r.slave}
	offset, at := int64(1), r.place
	waitfor.True(r.t, "the end of the queue", func() bool {
		answer := brokertest.Ask(r.t, at.conn, brokertest.Pull(pullers, topic, 0, offset))
		r.encoded(answer.Body)
		r.lost(numberIn(answer, "lostMessages"))
		offset, at = numberIn(answer, "nextBeginOffset"), brokers[numberIn(answer, "suggestWhichBrokerId")]
		return offset > r.places[r.last].QueueOffset
	})
}

func pop(r *reading) {
	request := inQueue(remoting.PopMessage, "consumerGroup", r.newGroup(), "maxMsgNums", 32, "invisibleTime", 3600000)
	for {
		answer := brokertest.Ask(r.t, r.conn, request)
		if answer.Code != remoting.Success {
			if answer.Code != remoting.PollingTimeout {
				r.refused(answer)
			}
			return
		}
		r.encoded(answer.Body)
	}
}

// viewByID asks for each message that was ever appended.
func viewByID(r *reading) {
	for _, name := range r.names {
		request := brokertest.Request(remoting.ViewMessageByID, "", "offset", r.places[name].PhysicalOffset)
		answer := brokertest.Ask(r.t, r.conn, request)
		if r.encoded(answer.Body); answer.Code != remoting.Success {
			r.report("no " + name)
		}
	}
}

func queryByKey(r *reading) {
	answer := brokertest.Succeed(r.t, r.conn, brokertest.Request(remoting.QueryMessage, "",
		"topic", topic, "key", key, "maxNum", 32, "beginTimestamp", 0, "endTimestamp", math.MaxInt64))
	if r.encoded(answer.Body); answer.Remark != "" {
		r.report("incomplete")
	}
}

func searchByTime(r *reading) {
	for _, time := range r.times {
		answer := brokertest.Succeed(r.t, r.conn, inQueue(remoting.SearchOffsetByTimestamp, "timestamp", time))
		r.number(numberIn(answer, "offset"))
	}
}

func brokerBounds(r *reading) {
	low := brokertest.Succeed(r.t, r.conn, inQueue(remoting.GetMinOffset))
	end := brokertest.Succeed(r.t, r.conn, inQueue(remoting.GetMaxOffset))
	r.bounds(numberIn(low, "offset"), numberIn(end, "offset"))
}
