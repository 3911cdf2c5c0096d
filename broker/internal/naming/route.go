package naming

import (
	"maps"
	"slices"

	"github.com/warmlog/warmlog/internal/base/fastjson"
	"github.com/warmlog/warmlog/internal/files/tables"
)

func writeBroker(w *fastjson.Writer, b *Brokers) {
	w.Object(func() {
		writeMembers(w, b)
		w.Name("enableActingMaster")
		w.Bool(b.ActingMaster != "")
	})
}

func writeMembers(w *fastjson.Writer, b *Brokers) {
	w.Name("brokerAddrs")
	w.Object(func() {
		fastjson.Sorted(b.Addresses, func(id int64, address string) {
			w.Key(id)
			w.String(address)
		})
	})
	w.Name("brokerName")
	w.String(b.Name)
	w.Name("cluster")
	w.String(b.Cluster)
}

// membersBody returns the answer to GET_BROKER_MEMBER_GROUP: the brokers with a name.
func membersBody(list []Brokers, cluster, name string, quoted bool) []byte {
	w, members := &fastjson.Writer{Quoted: quoted}, Brokers{Cluster: cluster, Name: name}
	for _, one := range list {
		if one.Cluster == cluster && one.Name == name {
			members = one
		}
	}
	w.Object(func() {
		w.Name("brokerMemberGroup")
		w.Object(func() { writeMembers(w, &members) })
	})
	return w.B
}

// permWrite is the permission of a topic that lets producers use its queues.
const permWrite = 2

// addActingMasters gives the id 0 to a slave where there is no master, and removes the permission to write. Unlike in
// RocketMQ the slave keeps its own id, too, which its answers to pulls suggest.
func addActingMasters(list []Brokers, topics []tables.Topic) {
	for i, b := range list {
		if b.ActingMaster != "" {
			b.Addresses[masterID] = b.ActingMaster
			topics[i].Perm &^= permWrite
		}
	}
}

// isWritable reports whether producers find a queue in a route.
func isWritable(list []Brokers, topics []tables.Topic) bool {
	for i, b := range list {
		if b.Addresses[masterID] != "" && topics[i].Perm&permWrite != 0 {
			return true
		}
	}
	return false
}

// routeBody returns the answer to GET_ROUTEINFO_BY_TOPIC. Clients before 4.9.4 read integer keys only without quotes,
// later ones also with quotes.
func routeBody(list []Brokers, topics []tables.Topic, quoted bool) []byte {
	w := &fastjson.Writer{Quoted: quoted}
	w.Object(func() {
		w.Name("brokerDatas")
		w.Array(func() {
			for i := range list {
				w.Item()
				writeBroker(w, &list[i])
			}
		})
		w.Name("filterServerTable")
		w.Object(func() {})
		w.Name("queueDatas")
		w.Array(func() {
			for i, topic := range topics {
				w.Item()
				w.Object(func() {
					w.Name("brokerName")
					w.String(list[i].Name)
					for _, member := range []struct {
						name  string
						value int32
					}{{"perm", topic.Perm}, {"readQueueNums", topic.ReadQueues}, {"topicSysFlag", topic.SysFlag}, {"writeQueueNums", topic.WriteQueues}} {
						w.Name(member.name)
						w.Integer(int64(member.value))
					}
				})
			}
		})
	})
	return w.B
}

// withOrder adds the fixed queues of an ordered topic to the result of routeBody: see orderNamespace.
func withOrder(route []byte, order string) []byte {
	w := &fastjson.Writer{B: append(route[:len(route)-1], `,"orderTopicConf":`...)}
	w.String(order)
	return append(w.B, '}')
}

// clusterBody returns the answer to GET_BROKER_CLUSTER_INFO.
func clusterBody(list []Brokers, quoted bool) []byte {
	w := &fastjson.Writer{Quoted: quoted}
	names := map[string][]string{}
	w.Object(func() {
		w.Name("brokerAddrTable")
		w.Object(func() {
			for i := range list {
				w.Name(list[i].Name)
				writeBroker(w, &list[i])
				names[list[i].Cluster] = append(names[list[i].Cluster], list[i].Name)
			}
		})
		w.Name("clusterAddrTable")
		w.Object(func() {
			fastjson.Sorted(names, func(cluster string, brokers []string) {
				w.Name(cluster)
				writeList(w, brokers)
			})
		})
	})
	return w.B
}

// topicsBody returns a list of topics. If there is an address, clients add the list of that broker.
func topicsBody(topics []string, address string) []byte {
	w := &fastjson.Writer{}
	w.Object(func() {
		if address != "" {
			w.Name("brokerAddr")
			w.String(address)
		}
		w.Name("topicList")
		writeList(w, topics)
	})
	return w.B
}

// systemTopicsBody returns the answer to GET_SYSTEM_TOPIC_LIST_FROM_NS: the topics that are named after clusters and brokers.
func systemTopicsBody(list []Brokers) []byte {
	var topics []string
	var address string
	for _, b := range list {
		topics = append(topics, b.Cluster, b.Name)
		address = b.Addresses[slices.Min(slices.Collect(maps.Keys(b.Addresses)))] // a name has at least one broker
	}
	slices.Sort(topics)
	return topicsBody(slices.Compact(topics), address)
}

func writeList(w *fastjson.Writer, names []string) {
	w.Array(func() {
		for _, name := range names {
			w.Item()
			w.String(name)
		}
	})
}
