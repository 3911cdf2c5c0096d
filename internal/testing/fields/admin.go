package fields

// admin describes the requests of tools to a broker.
var admin = []Entry{
	// Topics and groups.
	{
		Requests: []string{"UPDATE_AND_CREATE_TOPIC"},
		Classes:  []string{"CreateTopicRequestHeader"},
		Honoured: "topic readQueueNums writeQueueNums perm topicFilterType topicSysFlag order",
		Ignored:  []Exception{{"defaultTopic force", "RocketMQ does not use them for this request"}},
		Refused:  []Exception{{"attributes", "`BatchCQ`, `COMPACTION` and `MIXED`"}},
	},
	{
		Requests: []string{"UPDATE_AND_CREATE_TOPIC_LIST"},
		Classes:  []string{"CreateTopicListRequestHeader", "CreateTopicListRequestBody"},
		Honoured: "topicConfigList",
	},
	{
		Requests: []string{"UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST"},
		Classes:  []string{"SubscriptionGroupList"},
		Honoured: "groupConfigList",
	},
	{
		Requests: []string{
			"GET_TOPIC_CONFIG", "GET_TOPIC_STATS_INFO", "QUERY_TOPIC_CONSUME_BY_WHO", "DELETE_TOPIC_IN_BROKER",
		},
		Classes: []string{
			"GetTopicConfigRequestHeader", "GetTopicStatsInfoRequestHeader", "QueryTopicConsumeByWhoRequestHeader",
			"DeleteTopicRequestHeader",
		},
		Honoured: "topic",
	},
	{
		Requests: []string{"QUERY_CONSUME_QUEUE"},
		Classes:  []string{"QueryConsumeQueueRequestHeader"},
		Honoured: "topic queueId index count consumerGroup",
	},
	{
		Requests: []string{"DELETE_SUBSCRIPTIONGROUP"},
		Classes:  []string{"DeleteSubscriptionGroupRequestHeader"},
		Honoured: "groupName cleanOffset removeOffset",
	},
	{
		Requests: []string{"GET_CONSUMER_CONNECTION_LIST"},
		Classes:  []string{"GetConsumerConnectionListRequestHeader"},
		Honoured: "consumerGroup",
	},
	{
		Requests: []string{"GET_CONSUME_STATS"},
		Classes:  []string{"GetConsumeStatsRequestHeader"},
		Honoured: "consumerGroup topic topicList",
	},
	{
		Requests: []string{"INVOKE_BROKER_TO_RESET_OFFSET"},
		Classes:  []string{"ResetOffsetRequestHeader"},
		Honoured: "group topic queueId timestamp isForce",
		Refused:  []Exception{{"offset", "without `queueId`"}},
	},

	// Transactions.
	{
		Requests: []string{"RESUME_CHECK_HALF_MESSAGE"},
		Classes:  []string{"ResumeCheckHalfMessageRequestHeader"},
		Honoured: "topic msgId",
	},

	// Dashboards.
	{
		Requests: []string{"GET_PRODUCER_CONNECTION_LIST"},
		Classes:  []string{"GetProducerConnectionListRequestHeader"},
		Honoured: "producerGroup",
	},
	{
		Requests: []string{"INVOKE_BROKER_TO_GET_CONSUMER_STATUS"},
		Classes:  []string{"GetConsumerStatusRequestHeader"},
		Honoured: "topic group clientAddr",
	},
	{
		Requests: []string{"GET_CONSUMER_RUNNING_INFO"},
		Classes:  []string{"GetConsumerRunningInfoRequestHeader"},
		Honoured: "consumerGroup clientId jstackEnable",
	},
	{
		Requests: []string{"CONSUME_MESSAGE_DIRECTLY"},
		Classes:  []string{"ConsumeMessageDirectlyResultRequestHeader"},
		Honoured: "consumerGroup clientId msgId topic",
		Ignored:  []Exception{{"brokerName topicSysFlag groupSysFlag", "RocketMQ's broker overwrites them, too"}},
	},
	{
		Requests: []string{"VIEW_BROKER_STATS_DATA"},
		Classes:  []string{"ViewBrokerStatsDataRequestHeader"},
		Honoured: "statsName statsKey",
	},
	{
		Requests: []string{"GET_BROKER_CONSUME_STATS"},
		Classes:  []string{"GetConsumeStatsInBrokerHeader"},
		Honoured: "isOrder",
	},

	// Users.
	{
		Requests: []string{"AUTH_CREATE_USER", "AUTH_UPDATE_USER"},
		Classes:  []string{"CreateUserRequestHeader", "UpdateUserRequestHeader", "UserInfo"},
		Honoured: "username password userType userStatus",
	},
	{
		Requests: []string{"AUTH_DELETE_USER", "AUTH_GET_USER"},
		Classes:  []string{"DeleteUserRequestHeader", "GetUserRequestHeader"},
		Honoured: "username",
	},
	{Requests: []string{"AUTH_LIST_USER"}, Classes: []string{"ListUsersRequestHeader"}, Honoured: "filter"},
	{
		Requests: []string{"AUTH_CREATE_ACL", "AUTH_UPDATE_ACL"},
		Classes: []string{
			"CreateAclRequestHeader", "UpdateAclRequestHeader",
			"AclInfo", "AclInfo$PolicyInfo", "AclInfo$PolicyEntryInfo",
		},
		Honoured: "subject policies entries resource actions sourceIps decision",
		Refused:  []Exception{{"policyType", "other than `Custom`"}},
	},
	{
		Requests: []string{"AUTH_DELETE_ACL"},
		Classes:  []string{"DeleteAclRequestHeader"},
		Honoured: "subject resource",
		Refused:  []Exception{{"policyType", "other than `Custom`"}},
	},
	{Requests: []string{"AUTH_GET_ACL"}, Classes: []string{"GetAclRequestHeader"}, Honoured: "subject"},
	{
		Requests: []string{"AUTH_LIST_ACL"},
		Classes:  []string{"ListAclsRequestHeader"},
		Honoured: "subjectFilter resourceFilter",
	},

	{Requests: []string{"UPDATE_BROKER_CONFIG"}}, // docs/reference/settings.md describes the settings in its body

	{Requests: []string{"WARMLOG_TRIM"}, Honoured: "topic queue allQueues below before all dryRun"}, // not in RocketMQ
	{Requests: []string{"WARMLOG_REMOVE_NODE"}, Honoured: "node"},                                   // not in RocketMQ
	{Requests: []string{"WARMLOG_GIVE_UP"}, Honoured: "node force"},                                 // not in RocketMQ

	// Requests without fields. The body of the first has the settings of a group, and the second is always refused.
	{Requests: []string{
		"UPDATE_AND_CREATE_SUBSCRIPTIONGROUP", "UPDATE_AND_CREATE_STATIC_TOPIC",
		"GET_ALL_TOPIC_CONFIG", "GET_ALL_SUBSCRIPTIONGROUP_CONFIG", "GET_ALL_PRODUCER_INFO",
		"GET_SYSTEM_TOPIC_LIST_FROM_BROKER", "GET_ALL_CONSUMER_OFFSET", "GET_ALL_DELAY_OFFSET",
		"GET_ALL_MESSAGE_REQUEST_MODE", "GET_BROKER_RUNTIME_INFO", "GET_BROKER_HA_STATUS",
		"DELETE_EXPIRED_COMMITLOG", "CLEAN_EXPIRED_CONSUMEQUEUE", "CLEAN_UNUSED_TOPIC", "GET_BROKER_CONFIG",
	}},
}
