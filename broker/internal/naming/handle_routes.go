package naming

import (
	"strconv"

	"github.com/warmlog/warmlog/broker/remoting"
)

// templateTopic has the route that producers use for a topic that does not exist yet. The Java client takes it only
// once for each such topic. After a route without a writable queue it would never send to that topic.
// So this server has no route for it while no group accepts messages. RocketMQ's name server gives a read-only one.
const templateTopic = "TBW102"

// acceptsStandardJSON reports whether the client of a request reads standard JSON.
func acceptsStandardJSON(r *remoting.Request) bool {
	return r.Version >= standardJSONVersion || field(r, "acceptStandardJsonOnly") == "true"
}

// route handles GET_ROUTEINFO_BY_TOPIC.
func (s *Server) route(r *remoting.Request, answer *remoting.Command) {
	topic := field(r, "topic")
	list, topics := s.Table.Brokers(topic)
	if topic == "" || len(list) == 0 {
		refuse(answer, remoting.TopicNotExist, "No topic route info in name server for the topic: %s", topic)
		return
	}
	addActingMasters(list, topics)
	if topic == templateTopic && !isWritable(list, topics) {
		refuse(answer, remoting.TopicNotExist, "No topic route info in name server for the topic: %s, "+
			"because no master accepts new topics", topic)
		return
	}
	answer.Body = routeBody(list, topics, acceptsStandardJSON(r))
	if order := s.config.namespace(orderNamespace)[topic]; order != "" {
		answer.Body = withOrder(answer.Body, order)
	}
}

// clusters handles GET_BROKER_CLUSTER_INFO.
func (s *Server) clusters(r *remoting.Request, answer *remoting.Command) {
	list, _ := s.Table.Brokers("")
	answer.Body = clusterBody(list, acceptsStandardJSON(r))
}

// allTopics handles GET_ALL_TOPIC_LIST_FROM_NAMESERVER.
func (s *Server) allTopics(_ *remoting.Request, answer *remoting.Command) {
	answer.Body = topicsBody(s.Table.Topics(), "")
}

// clusterTopics handles GET_TOPICS_BY_CLUSTER.
func (s *Server) clusterTopics(r *remoting.Request, answer *remoting.Command) {
	answer.Body = topicsBody(s.Table.clusterTopics(field(r, "cluster")), "")
}

// systemTopics handles GET_SYSTEM_TOPIC_LIST_FROM_NS.
func (s *Server) systemTopics(_ *remoting.Request, answer *remoting.Command) {
	list, _ := s.Table.Brokers("")
	answer.Body = systemTopicsBody(list)
}

// deleteTopic handles DELETE_TOPIC_IN_NAMESRV.
func (s *Server) deleteTopic(r *remoting.Request, _ *remoting.Command) {
	s.Table.deleteClusterTopic(field(r, "clusterName"), field(r, "topic"))
}

// wipeWritePerm handles WIPE_WRITE_PERM_OF_BROKER.
func (s *Server) wipeWritePerm(r *remoting.Request, answer *remoting.Command) {
	answer.Fields.Set("wipeTopicCount", strconv.Itoa(s.setDrained(r, true)))
}

// addWritePerm handles ADD_WRITE_PERM_OF_BROKER.
func (s *Server) addWritePerm(r *remoting.Request, answer *remoting.Command) {
	answer.Fields.Set("addTopicCount", strconv.Itoa(s.setDrained(r, false)))
}

func (s *Server) setDrained(r *remoting.Request, drained bool) (topics int) {
	return s.Table.setDrained(field(r, "brokerName"), drained)
}
