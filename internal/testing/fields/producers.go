package fields

const unitMode = "the name service keeps no lists of unit topics"

// producers describes the requests of producers.
var producers = []Entry{
	{
		Requests: []string{"SEND_MESSAGE", "SEND_REPLY_MESSAGE"},
		Classes:  []string{"SendMessageRequestHeader"},
		Honoured: "topic defaultTopic defaultTopicQueueNums queueId bornTimestamp flag properties reconsumeTimes " +
			"batch maxReconsumeTimes",
		Ignored: []Exception{
			{"producerGroup", "a transaction has its group in the property `PGROUP`"},
			{"unitMode", unitMode},
		},
		Refused: []Exception{{"sysFlag", "the bit of an inner batch, which needs batch consume queues"}},
	},
	{
		Requests: []string{"SEND_MESSAGE_V2", "SEND_BATCH_MESSAGE", "SEND_REPLY_MESSAGE_V2"},
		Classes:  []string{"SendMessageRequestHeaderV2"},
		Honoured: "b c d e g h i j l m",
		Ignored:  []Exception{{"a k n", "short for `producerGroup`, `unitMode` and `bname`"}},
		Refused:  []Exception{{"f", "as `sysFlag`"}},
	},
	{
		Settings: "properties of a message",
		Honoured: "KEYS TAGS UNIQ_KEY DELAY TRAN_MSG PGROUP CHECK_IMMUNITY_TIME_IN_SECONDS TIMER_DELAY_SEC " +
			"TIMER_DELAY_MS TIMER_DELIVER_MS REPLY_TO_CLIENT",
		Ignored: []Exception{
			{"WAIT", "each send waits for the broker's [durability](../guarantees.md)"},
			{"INNER_MULTI_DISPATCH", "there are no light message queues, as by default in RocketMQ"},
		},
		Refused: []Exception{{"TIMER_DEL_UNIQKEY", "recall a timer message by its handle"}},
	},
	{
		Requests: []string{"END_TRANSACTION"},
		Classes:  []string{"EndTransactionRequestHeader"},
		Honoured: "producerGroup tranStateTableOffset commitLogOffset commitOrRollback msgId transactionId",
		Ignored: []Exception{
			{"topic", "the half message has the topic, also for access control"},
			{"fromTransactionCheck", "a decision counts at any time, also after `CHECK_IMMUNITY_TIME_IN_SECONDS`"},
		},
	},
	{
		Requests: []string{"RECALL_MESSAGE"},
		Classes:  []string{"RecallMessageRequestHeader"},
		Honoured: "topic recallHandle",
		Ignored:  []Exception{{"producerGroup", "the handle names the message, as in RocketMQ"}},
	},
}
