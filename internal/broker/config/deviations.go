package config

import "strconv"

// deviation describes values of keys with which RocketMQ accepts or delivers other messages than this broker. Unlike an
// omission it loses no message, so the broker starts.
type deviation struct {
	keys    []string
	flag    string // that overrides the keys, or none
	when    string // the values, for the manual
	is      func(Property) bool
	instead string
}

func deviations() []deviation {
	on := func(instead string, keys ...string) deviation {
		return deviation{keys: keys, when: "true", is: isTrueInJava, instead: instead}
	}
	off := func(instead string, keys ...string) deviation {
		is := func(p Property) bool { return !isTrueInJava(p) }
		return deviation{keys: keys, when: "false", is: is, instead: instead}
	}
	other := func(usual, instead string, keys ...string) deviation {
		is := func(p Property) bool { return p.Value != usual }
		return deviation{keys: keys, when: "not " + usual, is: is, instead: instead}
	}
	zero := func(flag, key string) deviation {
		is := func(p Property) bool {
			n, err := strconv.Atoi(p.Value)
			return err == nil && n == 0
		}
		return deviation{keys: []string{key}, flag: flag, when: "0", is: is, instead: "0 selects the default"}
	}
	return []deviation{
		on("transactional messages are accepted", "rejectTransactionMessage"),
		on("pull consumers are served", "rejectPullConsumerEnable"),
		off("lite pull consumers are served", "litePullMessageEnable"),
		off("timer messages and pops are served", "timerWheelEnable"),
		on("timer messages are delivered when they are due", "timerStopEnqueue", "timerStopDequeue"),
		other("259200", "a timer message can wait for up to 366 days", "timerMaxDelaySec"),
		off("producers can recall timer messages", "recallMessageEnable"),
		other("0", "messages are accepted from the start", "startAcceptSendRequestTimeStamp"),
		off("consumers that ask for their queues get an assignment", "serverLoadBalancerEnable"),
		on("a group that falls behind is not disabled", "disableConsumeIfConsumerReadSlowly"),
		on("the lock of a queue needs no majority of the brokers", "lockInStrictMode"),
		on("sends fail while fewer slaves are in sync than configured", "enableAutoInSyncReplicas"),
		on("a slave delivers no waiting messages until it is promoted", "enableSlaveActingMaster"),
		on("messages never move to another broker name", "enableRemoteEscape"),
		on("with --lease this broker can join the in-sync set, and become the master", "asyncLearner"),
		on("this broker assigns the offsets, and replicates its log itself", "duplicationEnable"),
		off("replies are stored", "storeReplyMessageEnable"),
		other("RMQ_SYS_TRACE_TOPIC", "that topic is not created at the start", "msgTraceTopicName"),
		zero("transaction-timeout", "transactionTimeOut"),
		zero("transaction-check-interval", "transactionCheckInterval"),
		zero("transaction-check-max", "transactionCheckMax"),
		zero("default-queues", "defaultTopicQueueNums"),
	}
}
