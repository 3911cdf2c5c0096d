package fields

// bornTime is the client's time of a request.
var bornTime = Exception{"bornTime", "`pollTime` counts from the arrival, so the client's clock does not matter"}

// pops describes the requests of consumers that pop.
var pops = []Entry{
	{
		Requests: []string{"POP_MESSAGE"},
		Classes:  []string{"PopMessageRequestHeader"},
		Honoured: "consumerGroup topic queueId maxMsgNums invisibleTime pollTime initMode expType exp order attemptId",
		Ignored:  []Exception{bornTime},
	},
	{
		Requests: []string{"PEEK_MESSAGE"},
		Classes:  []string{"PeekMessageRequestHeader"},
		Honoured: "consumerGroup topic queueId maxMsgNums",
	},
	{
		Requests: []string{"NOTIFICATION"},
		Classes:  []string{"NotificationRequestHeader"},
		Honoured: "consumerGroup topic queueId pollTime order attemptId",
		Ignored:  []Exception{bornTime},
	},
	{
		Requests: []string{"POLLING_INFO"},
		Classes:  []string{"PollingInfoRequestHeader"},
		Honoured: "consumerGroup topic queueId",
	},
	{
		Requests: []string{"ACK_MESSAGE"},
		Classes:  []string{"AckMessageRequestHeader"},
		Honoured: "consumerGroup topic queueId extraInfo offset",
	},
	{
		Requests: []string{"BATCH_ACK_MESSAGE"},
		Classes:  []string{"BatchAckMessageRequestBody", "BatchAck"},
		Honoured: "acks consumerGroup topic retry startOffset queueId reviveQueueId bitSet",
		Ignored:  []Exception{{"brokerName popTime invisibleTime", "`reviveQueueId` alone identifies the pop"}},
	},
	{
		Requests: []string{"CHANGE_MESSAGE_INVISIBLETIME"},
		Classes:  []string{"ChangeInvisibleTimeRequestHeader"},
		Honoured: "consumerGroup topic queueId extraInfo offset invisibleTime",
	},
	{
		Requests: []string{"QUERY_ASSIGNMENT"},
		Classes:  []string{"QueryAssignmentRequestBody"},
		Honoured: "topic consumerGroup clientId messageModel",
		Refused:  []Exception{{"strategyName", "other than `AVG` and `AVG_BY_CIRCLE`, which RocketMQ's broker has"}},
	},
	{
		Requests: []string{"SET_MESSAGE_REQUEST_MODE"},
		Classes:  []string{"SetMessageRequestModeRequestBody"},
		Honoured: "topic consumerGroup mode popShareQueueNum",
	},
	{
		Requests: []string{"GET_SUBSCRIPTIONGROUP_CONFIG"},
		Classes:  []string{"GetSubscriptionGroupConfigRequestHeader"},
		Honoured: "group",
	},
}
