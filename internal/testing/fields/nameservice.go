package fields

// nameService describes the requests to the name service.
var nameService = []Entry{
	{
		Requests: []string{"REGISTER_BROKER"},
		Classes:  []string{"RegisterBrokerRequestHeader", "RegisterBrokerBody"},
		Honoured: "brokerName brokerAddr clusterName haServerAddr brokerId heartbeatTimeoutMillis enableActingMaster " +
			"compressed bodyCrc32 topicConfigSerializeWrapper",
		Ignored: []Exception{
			{"filterServerList topicQueueMappingInfoMap", "routes have no filter servers and no static topics"},
			{"__ZONE_NAME", "routes have the brokers of all zones"},
		},
	},
	{
		Requests: []string{"UNREGISTER_BROKER", "QUERY_DATA_VERSION"},
		Classes:  []string{"UnRegisterBrokerRequestHeader", "QueryDataVersionRequestHeader"},
		Honoured: "brokerName brokerAddr clusterName",
		Ignored:  []Exception{{"brokerId", "name and address identify a broker, as in RocketMQ"}},
	},
	{
		Requests: []string{"BROKER_HEARTBEAT"},
		Classes:  []string{"BrokerHeartbeatRequestHeader"},
		Honoured: "brokerName brokerAddr clusterName",
		Ignored: []Exception{{
			"brokerId epoch maxOffset confirmOffset heartbeatTimeoutMills electionPriority",
			"they serve RocketMQ's controller",
		}},
	},
	{
		Requests: []string{"GET_BROKER_MEMBER_GROUP"},
		Classes:  []string{"GetBrokerMemberGroupRequestHeader"},
		Honoured: "clusterName brokerName",
	},
	{
		Requests: []string{"GET_ROUTEINFO_BY_TOPIC"},
		Classes:  []string{"GetRouteInfoRequestHeader"},
		Honoured: "topic acceptStandardJsonOnly",
		Ignored:  []Exception{{"__ZONE_MODE __ZONE_NAME", "routes have the brokers of all zones"}},
	},
	{
		Requests: []string{"GET_TOPICS_BY_CLUSTER"},
		Classes:  []string{"GetTopicsByClusterRequestHeader"},
		Honoured: "cluster",
	},
	{
		Requests: []string{"DELETE_TOPIC_IN_NAMESRV"},
		Classes:  []string{"DeleteTopicFromNamesrvRequestHeader"},
		Honoured: "topic clusterName",
	},
	{
		Requests: []string{"WIPE_WRITE_PERM_OF_BROKER", "ADD_WRITE_PERM_OF_BROKER"},
		Classes:  []string{"WipeWritePermOfBrokerRequestHeader", "AddWritePermOfBrokerRequestHeader"},
		Honoured: "brokerName",
	},
	{
		Requests: []string{"PUT_KV_CONFIG"},
		Classes:  []string{"PutKVConfigRequestHeader"},
		Honoured: "namespace key",
		Refused:  []Exception{{"value", "above 32 KiB, or for an ordered topic not like `broker-a:8;broker-b:8`"}},
	},
	{
		Requests: []string{"GET_KV_CONFIG", "DELETE_KV_CONFIG"},
		Classes:  []string{"GetKVConfigRequestHeader", "DeleteKVConfigRequestHeader"},
		Honoured: "namespace key",
	},
	{
		Requests: []string{"GET_KVLIST_BY_NAMESPACE"},
		Classes:  []string{"GetKVListByNamespaceRequestHeader"},
		Honoured: "namespace",
	},
	{Requests: []string{
		"GET_BROKER_CLUSTER_INFO", "GET_ALL_TOPIC_LIST_FROM_NAMESERVER", "GET_SYSTEM_TOPIC_LIST_FROM_NS",
		"GET_NAMESRV_CONFIG",
	}},
}
