package readers_test

import (
	"fmt"
	"math"
	"strconv"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The readers of a broker.

// numberIn returns a field of an answer, or 0.
func numberIn(answer *remoting.Command, name string) int64 {
	text, _ := answer.Fields.Get(name)
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func (r *reading) refused(answer *remoting.Command) {
	r.report(fmt.Sprintf("code %d: %s", answer.Code, answer.Remark))
}

// brokerPull pulls like a client: each answer names the broker for the next pull.
func brokerPull(r *reading) {
	const withSubscription = "4"
	brokers := map[int64]*place{0: r.master, 1: r.slave}
	offset, at := int64(1), r.place
	waitfor.True(r.t, "the end of the queue", func() bool {
		answer := at.ask(r.t, remoting.PullMessage, inQueue(fields{
			"consumerGroup": "pullers", "queueOffset": decimal(offset), "maxMsgNums": "32",
			"sysFlag": withSubscription, "subscription": "*",
		}))
		r.encoded(answer.Body)
		r.lost(numberIn(answer, "lostMessages"))
		offset, at = numberIn(answer, "nextBeginOffset"), brokers[numberIn(answer, "suggestWhichBrokerId")]
		return offset > r.places[r.last].QueueOffset
	})
}

func pop(r *reading) {
	f := inQueue(fields{"consumerGroup": r.newGroup(), "maxMsgNums": "32", "invisibleTime": "3600000"})
	for {
		answer := r.ask(r.t, remoting.PopMessage, f)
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
		answer := r.ask(r.t, remoting.ViewMessageByID, fields{"offset": decimal(r.places[name].PhysicalOffset)})
		if r.encoded(answer.Body); answer.Code != remoting.Success {
			r.report("no " + name)
		}
	}
}

func queryByKey(r *reading) {
	answer := r.succeed(r.t, remoting.QueryMessage, fields{
		"topic": topic, "key": key, "maxNum": "32", "beginTimestamp": "0", "endTimestamp": decimal(math.MaxInt64),
	})
	if r.encoded(answer.Body); answer.Remark != "" {
		r.report("incomplete")
	}
}

func searchByTime(r *reading) {
	for _, time := range r.times {
		answer := r.succeed(r.t, remoting.SearchOffsetByTimestamp, inQueue(fields{"timestamp": decimal(time)}))
		r.number(numberIn(answer, "offset"))
	}
}

func brokerBounds(r *reading) {
	low := r.succeed(r.t, remoting.GetMinOffset, inQueue(fields{}))
	end := r.succeed(r.t, remoting.GetMaxOffset, inQueue(fields{}))
	r.bounds(numberIn(low, "offset"), numberIn(end, "offset"))
}
