package routing_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker/routing"
)

// The codes of answers, as RocketMQ numbers them.
const success, notFound, retry, moved = 0, 19, 20, 21

func TestRulesChooseASlave(t *testing.T) {
	master := routing.Broker{ID: routing.MasterID, SlaveRead: true}
	group := routing.Group{BrokerID: routing.MasterID, WhenSlow: routing.AnySlave}
	pull := routing.Pull{Status: routing.Found, Suggest: true, Next: 1 << 30, End: 9 << 30}
	slaves := []routing.Peer{{ID: 7, Alive: true, Readable: true, Holds: 9 << 30}}
	all, err := routing.ParseRules("able,share,near,hold,steady")
	if err != nil || all != routing.Able|routing.Share|routing.Near|routing.Hold|routing.Steady {
		t.Fatalf("rules %b: %v", all, err)
	}
	for rules, want := range map[routing.Rules]int64{all: 7, routing.RocketMQ: 1} {
		if a := rules.Answer(master, group, pull, routing.Reader{}, slaves); a != (routing.Answer{Broker: want}) {
			t.Errorf("rules %b: %+v, want broker %d", rules, a, want)
		}
	}
	closed := routing.Broker{ID: 1, Slave: true}
	if a := routing.RocketMQ4(closed, group, pull); a.Code != success {
		t.Errorf("a slave of RocketMQ 4 without SlaveRead: %+v", a)
	}
	if a := routing.RocketMQ5(closed, group, pull); a.Broker != routing.NoBroker {
		t.Errorf("a slave of RocketMQ 5 without SlaveRead: %+v", a)
	}
}

func TestStatusesHaveTheirCodes(t *testing.T) {
	for status, want := range map[routing.Status]int32{
		routing.Found: success, routing.NoMatchedMessage: retry, routing.MessageWasRemoving: retry,
		routing.OffsetFoundNull: notFound, routing.OffsetOverflowOne: notFound, routing.NoMatchedLogicQueue: notFound,
		routing.NoMessageInQueue: notFound, routing.OffsetOverflowBadly: moved, routing.OffsetTooSmall: moved,
		routing.OffsetReset: moved,
	} {
		if code := routing.Code(routing.Pull{Status: status}); code != want {
			t.Errorf("status %d: code %d, want %d", status, code, want)
		}
	}
}

func TestClientFollowsAnAnswer(t *testing.T) {
	var table routing.Table
	queue := routing.Queue{Topic: "Orders", Broker: "broker-a"}
	table.Answered(queue, routing.Answer{Code: success, Broker: 1})
	got, ok := routing.Find(map[int64]string{0: "master", 1: "slave"}, table.Target(queue, -1), false)
	if !ok || got != (routing.Choice{ID: 1, Address: "slave"}) {
		t.Errorf("%+v, %v", got, ok)
	}
}
