package fields

// consumers describes the requests of consumers that pull.
var consumers = []Entry{
	{
		Requests: []string{"PULL_MESSAGE", "LITE_PULL_MESSAGE"},
		Classes:  []string{"PullMessageRequestHeader"},
		Honoured: "consumerGroup topic queueId queueOffset maxMsgNums maxMsgBytes sysFlag commitOffset " +
			"suspendTimeoutMillis subscription subVersion expressionType",
		Ignored: []Exception{{"requestSource proxyFrowardClientId", "broadcasting consumers keep their own progress"}},
	},
	{
		Requests: []string{"CONSUMER_SEND_MSG_BACK"},
		Classes:  []string{"ConsumerSendMsgBackRequestHeader"},
		Honoured: "offset group delayLevel originMsgId maxReconsumeTimes",
		Ignored:  []Exception{{"originTopic", "the message has the topic"}, {"unitMode", unitMode}},
	},
	{
		Requests: []string{"QUERY_CONSUMER_OFFSET"},
		Classes:  []string{"QueryConsumerOffsetRequestHeader"},
		Honoured: "consumerGroup topic queueId setZeroIfNotFound",
	},
	{
		Requests: []string{"UPDATE_CONSUMER_OFFSET"},
		Classes:  []string{"UpdateConsumerOffsetRequestHeader"},
		Honoured: "consumerGroup topic queueId commitOffset",
	},
	{
		Requests: []string{"GET_MAX_OFFSET"},
		Classes:  []string{"GetMaxOffsetRequestHeader"},
		Honoured: "topic queueId",
		Ignored:  []Exception{{"committed", "the answer is always the end that consumers can read, as in RocketMQ"}},
	},
	{
		Requests: []string{"GET_MIN_OFFSET", "GET_EARLIEST_MSG_STORETIME"},
		Classes:  []string{"GetMinOffsetRequestHeader", "GetEarliestMsgStoretimeRequestHeader"},
		Honoured: "topic queueId",
	},
	{
		Requests: []string{"SEARCH_OFFSET_BY_TIMESTAMP"},
		Classes:  []string{"SearchOffsetRequestHeader"},
		Honoured: "topic queueId timestamp boundaryType",
	},
	{
		Requests: []string{"HEART_BEAT"},
		Classes: []string{
			"HeartbeatRequestHeader", "HeartbeatData", "ProducerData", "ConsumerData", "SubscriptionData",
		},
		Honoured: "clientID producerDataSet consumerDataSet isWithoutSub groupName consumeType messageModel " +
			"consumeFromWhere subscriptionDataSet topic subString subVersion expressionType",
		Ignored: []Exception{
			{"heartbeatFingerprint", "each answer asks for the subscriptions again"},
			{"tagsSet codeSet", "the broker derives them from `subString`"},
			{"classFilterMode filterClassSource", "there are no filter servers"},
			{"unitMode", unitMode},
		},
	},
	{
		Requests: []string{"UNREGISTER_CLIENT"},
		Classes:  []string{"UnregisterClientRequestHeader"},
		Honoured: "clientID producerGroup consumerGroup",
	},
	{
		Requests: []string{"GET_CONSUMER_LIST_BY_GROUP"},
		Classes:  []string{"GetConsumerListByGroupRequestHeader"},
		Honoured: "consumerGroup",
	},
	{
		Requests: []string{"CHECK_CLIENT_CONFIG"},
		Classes:  []string{"CheckClientRequestBody"},
		Honoured: "group subscriptionData",
		Ignored:  []Exception{{"clientId namespace", "only the subscription is checked, as in RocketMQ"}},
	},
	{
		Requests: []string{"LOCK_BATCH_MQ", "UNLOCK_BATCH_MQ"},
		Classes:  []string{"LockBatchRequestBody", "UnlockBatchRequestBody", "MessageQueue"},
		Honoured: "consumerGroup clientId mqSet topic queueId brokerName",
		Ignored: []Exception{
			{"onlyThisBroker", "the broker decides alone, and then tells the others with its name"},
		},
	},
	{
		Requests: []string{"VIEW_MESSAGE_BY_ID"},
		Classes:  []string{"ViewMessageRequestHeader"},
		Honoured: "offset",
		Ignored:  []Exception{{"topic", "the message has the topic, also for access control"}},
	},
	{
		Requests: []string{"QUERY_MESSAGE"},
		Classes:  []string{"QueryMessageRequestHeader"},
		Honoured: "topic key maxNum beginTimestamp endTimestamp",
	},
}
