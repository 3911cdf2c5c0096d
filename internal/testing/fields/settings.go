package fields

// settings describes the stored settings of topics and groups.
var settings = []Entry{
	{
		Settings: "topic",
		Classes:  []string{"TopicConfig"},
		Honoured: "topicName readQueueNums writeQueueNums topicFilterType topicSysFlag order attributes",
		Ignored: []Exception{
			{"perm", "only the bit for writing, in sends: as in RocketMQ, producers obey it through their routes"},
		},
	},
	{
		Settings: "attributes of a topic",
		Honoured: "reserve.time",
		Noted: []Exception{{
			"reserve.time",
			"the hours for which the topic keeps its messages; -1 or 0 selects `--retention`; a value that RocketMQ " +
				"has stored counts only after you have set it again",
		}},
		Refused: []Exception{
			{"queue.type", "the value `BatchCQ`"},
			{"cleanup.policy", "the value `COMPACTION`"},
			{"message.type", "the value `MIXED`; as in RocketMQ, only the proxy enforces the other values"},
		},
	},
	{
		Settings: "group",
		Classes:  []string{"SubscriptionGroupConfig"},
		Honoured: "groupName consumeEnable consumeBroadcastEnable retryQueueNums retryMaxTimes brokerId " +
			"whichBrokerWhenConsumeSlowly notifyConsumerIdsChangedEnable groupSysFlag",
		Noted: []Exception{{
			"consumeBroadcastEnable",
			"as in RocketMQ, `false` refuses push consumers that broadcast; `mqadmin updateSubGroup` sets that value " +
				"unless you give it `-d true`",
		}},
		Ignored: []Exception{
			{"groupRetryPolicy consumeMessageOrderly", "RocketMQ's proxy reads and applies them"},
			{
				"consumeFromMinEnable consumeTimeoutMinute subscriptionDataSet attributes",
				"they have no effect in RocketMQ 5.3 either",
			},
		},
	},
	{
		Settings: "table of groups",
		Honoured: "subscriptionGroupTable forbiddenTable",
		Noted: []Exception{{
			"forbiddenTable",
			"it applies to all reads at its broker; to lift an entry, edit `subscriptionGroup.json` or delete the " +
				"group",
		}},
	},
}
