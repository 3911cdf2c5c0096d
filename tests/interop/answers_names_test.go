package interop

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
)

// aBroker returns the fields of a broker's registration.
func aBroker(name string, id int, address string) []any {
	return []any{"brokerName", name, "brokerAddr", address, "clusterName", "c1", "haServerAddr", address + "2", "brokerId", id, "compressed", "false", "bodyCrc32", "0"}
}

// topicsOf returns the body of a registration.
func topicsOf(counter int, topics ...string) string {
	version := fmt.Sprintf(`{"counter":%d,"stateVersion":0,"timestamp":1700000000000}`, counter)
	var table []string
	for i, name := range topics {
		table = append(table, fmt.Sprintf(`"%s":{"attributes":{},"order":false,"perm":6,"readQueueNums":%d,"topicFilterType":"SINGLE_TAG","topicName":"%[1]s","topicSysFlag":0,"writeQueueNums":4}`, name, i+1))
	}
	return `{"filterServerList":[],"topicConfigSerializeWrapper":{"dataVersion":` + version + `,"mappingDataVersion":` + version +
		`,"topicConfigTable":{` + strings.Join(table, ",") + `},"topicQueueMappingDetailMap":{},"topicQueueMappingInfoMap":{}}}`
}

// nameQuestions are requests of brokers, clients and tools to a name server.
func nameQuestions() (s script) {
	shows := func(when string, topics ...string) {
		for _, topic := range topics {
			s.ask(when+": route of "+topic, remoting.GetRouteByTopic, "topic", topic)
		}
		s.ask(when+": clusters", remoting.GetBrokerClusterInfo)
		s.ask(when+": topics", remoting.GetAllTopicList)
	}
	register := func(name, body string, fields ...any) *question {
		return s.ask(name, remoting.RegisterBroker, fields...).with(body).from(fmt.Sprint(fields[3]))
	}
	shows("no broker", "A")
	register("a master", topicsOf(1, "A", "B"), aBroker("b1", 0, "127.0.0.1:1001")...)
	shows("a master", "A", "None", "")
	register("a slave", topicsOf(1, "A", "B", "C"), aBroker("b1", 1, "127.0.0.1:1011")...)
	shows("a slave", "A", "C")
	register("another master", topicsOf(1, "A", "D"), aBroker("b2", 0, "127.0.0.1:1021")...)
	shows("another master", "A", "D")
	register("a master with other topics", topicsOf(2, "A", "E"), aBroker("b1", 0, "127.0.0.1:1001")...)
	shows("a master with other topics", "A", "B", "E")
	register("a master of no topic", topicsOf(1), aBroker("b4", 0, "127.0.0.1:1041")...)
	shows("a master of no topic", "A")
	register("a slave that is another now", topicsOf(1, "A", "B"), aBroker("b1", 2, "127.0.0.1:1011")...)
	shows("a slave that is another now", "A")
	register("a master elsewhere", topicsOf(3, "A", "B"), aBroker("b2", 0, "127.0.0.1:1022")...)
	shows("a master elsewhere", "A")
	register("a registration without a body", "", aBroker("b5", 0, "127.0.0.1:1051")...)
	s.faulty("a route", remoting.GetRouteByTopic, "topic", "A")
	register("a registration that is no JSON", "{", aBroker("b5", 0, "127.0.0.1:1051")...).wrong()
	register("a registration with a wrong sum", topicsOf(1, "A", "B"), change(aBroker("b5", 0, "127.0.0.1:1051"), "bodyCrc32", "5")...)
	odd := aBroker("b6", 0, "127.0.0.1:1061")
	for i := 4; i < len(odd); i += 2 { // such a broker cannot be found by clients; RocketMQ lists it
		s.ask(fmt.Sprint("a registration without ", odd[i]), remoting.RegisterBroker, slices.Delete(slices.Clone(odd), i, i+2)...).with(topicsOf(1, "A", "B")).wrong()
	}
	shows("odd masters", "A")

	version := []any{"brokerName", "b1", "brokerAddr", "127.0.0.1:1001", "clusterName", "c1", "brokerId", 0}
	s.ask("the same version", remoting.QueryDataVersion, version...).with(`{"counter":2,"stateVersion":0,"timestamp":1700000000000}`)
	s.ask("another version", remoting.QueryDataVersion, version...).with(`{"counter":3,"stateVersion":0,"timestamp":1700000000000}`)
	s.ask("the version of an unknown broker", remoting.QueryDataVersion, change(version, "brokerAddr", "127.0.0.1:1")...).with(`{"counter":3,"stateVersion":0,"timestamp":1700000000000}`)
	s.ask("a heartbeat", remoting.BrokerHeartbeat, version...)
	s.ask("a heartbeat of no broker", remoting.BrokerHeartbeat, change(version, "brokerAddr", "127.0.0.1:1")...)
	s.ask("members", remoting.GetBrokerMemberGroup, "clusterName", "c1", "brokerName", "b1")
	s.ask("members of an unknown broker", remoting.GetBrokerMemberGroup, "clusterName", "c1", "brokerName", "none")
	s.ask("a topic is deleted", remoting.DeleteTopicInNameServer, "topic", "D")
	s.ask("no topic is deleted", remoting.DeleteTopicInNameServer, "topic", "None")
	shows("without a topic", "D")
	s.ask("a slave goes", remoting.UnregisterBroker, aBroker("b1", 2, "127.0.0.1:1011")...)
	s.ask("the slave has gone", remoting.GetRouteByTopic, "topic", "A").when(func(a *remoting.Command) bool { return !strings.Contains(string(a.Body), "1011") })
	s.ask("a master goes", remoting.UnregisterBroker, aBroker("b2", 0, "127.0.0.1:1022")...)
	s.ask("the master has gone", remoting.GetRouteByTopic, "topic", "A").when(func(a *remoting.Command) bool { return !strings.Contains(string(a.Body), "1022") })
	shows("at the end", "A", "B")
	epoch := func(n int, when string, id int, address string) {
		body := strings.Replace(topicsOf(1, "G", "H"), `"stateVersion":0`, fmt.Sprintf(`"stateVersion":%d`, n), 1)
		register(when, body, aBroker("b7", id, address)...)
		s.ask(when+": route", remoting.GetRouteByTopic, "topic", "G")
	}
	epoch(3, "a master of epoch 3", 0, "127.0.0.1:1071")
	epoch(3, "a slave of epoch 3", 1, "127.0.0.1:1072")
	epoch(4, "the slave is promoted", 0, "127.0.0.1:1072")
	epoch(3, "the old master registers again", 0, "127.0.0.1:1071")
	epoch(4, "the old master has become a slave", 1, "127.0.0.1:1071")
	s.ask("an unknown request", 9999)
	register("a master of one topic", topicsOf(1, "F"), aBroker("b3", 0, "127.0.0.1:1031")...)
	return s
}

// This name service answers like RocketMQ's name server.
func TestNameAnswers(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	alike(t, realNameServer(t), named(t), nameQuestions)
}
