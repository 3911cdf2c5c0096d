package naming

import "github.com/warmlog/warmlog/broker/remoting"

// requestType describes the requests with one code.
type requestType struct {
	name   string // in RocketMQ's RequestCode
	handle func(s *Server, r *remoting.Request, answer *remoting.Command)
	needs  rule
}

// requestsByCode has all requests that the server handles. After a change, update the list in the manual: see
// TestListOfRequestsIsCurrent.
var requestsByCode = map[int32]*requestType{
	// Brokers.
	remoting.RegisterBroker:       {"REGISTER_BROKER", (*Server).register, superUser},
	remoting.UnregisterBroker:     {"UNREGISTER_BROKER", (*Server).unregister, superUser},
	remoting.BrokerHeartbeat:      {"BROKER_HEARTBEAT", (*Server).heartbeat, superUser},
	remoting.QueryDataVersion:     {"QUERY_DATA_VERSION", (*Server).version, superUser},
	remoting.GetBrokerMemberGroup: {"GET_BROKER_MEMBER_GROUP", (*Server).members, public},

	// Routes.
	remoting.GetRouteByTopic:             {"GET_ROUTEINFO_BY_TOPIC", (*Server).route, public},
	remoting.GetBrokerClusterInfo:        {"GET_BROKER_CLUSTER_INFO", (*Server).clusters, public},
	remoting.GetAllTopicList:             {"GET_ALL_TOPIC_LIST_FROM_NAMESERVER", (*Server).allTopics, public},
	remoting.GetTopicsByCluster:          {"GET_TOPICS_BY_CLUSTER", (*Server).clusterTopics, public},
	remoting.GetSystemTopicsInNameServer: {"GET_SYSTEM_TOPIC_LIST_FROM_NS", (*Server).systemTopics, public},
	remoting.DeleteTopicInNameServer:     {"DELETE_TOPIC_IN_NAMESRV", (*Server).deleteTopic, deletesTopic},
	remoting.WipeWritePerm:               {"WIPE_WRITE_PERM_OF_BROKER", (*Server).wipeWritePerm, updatesBroker},
	remoting.AddWritePerm:                {"ADD_WRITE_PERM_OF_BROKER", (*Server).addWritePerm, updatesBroker},

	// Configuration.
	remoting.PutKVConfig:         {"PUT_KV_CONFIG", (*Server).putPair, putsPair},
	remoting.DeleteKVConfig:      {"DELETE_KV_CONFIG", (*Server).deletePair, deletesPair},
	remoting.GetKVConfig:         {"GET_KV_CONFIG", (*Server).pair, readsPairs},
	remoting.GetKVList:           {"GET_KVLIST_BY_NAMESPACE", (*Server).pairs, readsPairs},
	remoting.GetNameServerConfig: {"GET_NAMESRV_CONFIG", (*Server).settings, readsSettings},
}
