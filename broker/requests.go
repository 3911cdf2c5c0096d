package broker

import (
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/groupstate"
	"github.com/warmlog/warmlog/internal/node/purge"
)

// requestType describes the requests with one code.
type requestType struct {
	code   int32
	name   string // in RocketMQ's RequestCode, unless it begins with WARMLOG
	handle handler
	mode   mode
	// needs contains the rules of access control, all of which must hold. A rule must read the same fields as the
	// handler. Of several actions, one is enough.
	needs []rule
}

// handler handles a request. It fills the answer, or returns an error.
type handler func(b *Broker, r *remoting.Request, answer *remoting.Command) error

// selfAnswering adapts a method for the mode answersItself.
func selfAnswering(start func(*Broker, *remoting.Request)) handler {
	return func(b *Broker, r *remoting.Request, _ *remoting.Command) error {
		start(b, r)
		return nil
	}
}

// mode says how a handler is run.
type mode uint16

// immediate handlers run on the goroutine of the connection, and must not block.
const immediate mode = 0

const (
	// answersItself is like immediate, but the handler answers through the request's ticket, usually later.
	answersItself mode = 1 << iota
	// blocks runs the handler in a goroutine of its own, so that the connection's other requests continue.
	blocks
	// searches is like blocks, for much CPU time or many disk reads. Broker.searching limits their number.
	searches
	// saves is added for a handler that changes the tables. They are saved before the answer.
	saves
	// configures is like saves, for a handler that only creates or changes topics and groups.
	configures
	// writes is added for a request that other brokers forward to their master: see package forward. A handler that
	// answers itself calls Forwarder.Done.
	writes
	// leases is like writes, for the requests of popping consumers. They need no slaves, and so do not wait behind
	// writes.
	leases
	// polls is added to leases for a request that may wait for messages, or for its turn to read them.
	polls
	// reads is added for a request of a consumer that a broker without the permission to be read refuses.
	reads
	// bulky is added for a handler that only reads, and whose answer can be large. If that has no room, it is dropped,
	// and the handler runs again once there is: see remoting.Ticket.TryReserve.
	bulky
)

// requestsByCode is the index of requestTypes. Handlers use it, so an initializer would be a cycle.
var requestsByCode = map[int32]*requestType{}

func init() {
	for i := range requestTypes {
		requestsByCode[requestTypes[i].code] = &requestTypes[i]
	}
}

// requestTypes lists all requests that the broker handles. After a change, update the list in the manual: see
// TestListOfRequestsIsCurrent. An administrative request that changes something also gets a row in audited.
//
// Source of the permissions: DefaultAuthorizationContextBuilder, and the annotations of RocketMQ's request headers.
var requestTypes = []requestType{
	// Producers.
	{remoting.SendMessage, "SEND_MESSAGE", selfAnswering((*Broker).send), answersItself | writes,
		[]rule{onTopic("topic", acl.Pub)}},
	{remoting.SendMessageV2, "SEND_MESSAGE_V2", selfAnswering((*Broker).send), answersItself | writes,
		[]rule{onTopic("b", acl.Pub)}},
	{remoting.SendBatchMessage, "SEND_BATCH_MESSAGE", selfAnswering((*Broker).send), answersItself | writes,
		[]rule{onTopic("b", acl.Pub)}},

	// Transactions, timer messages and replies.
	{remoting.EndTransaction, "END_TRANSACTION", (*Broker).endTransaction, blocks | writes,
		[]rule{onRecord(acl.Pub)}},
	{remoting.ResumeCheckHalfMessage, "RESUME_CHECK_HALF_MESSAGE", (*Broker).recheck, blocks,
		[]rule{onRecord(acl.Update)}},
	{remoting.RecallMessage, "RECALL_MESSAGE", (*Broker).recall, searches | writes,
		[]rule{onTopic("topic", acl.Pub)}},
	{remoting.SendReplyMessage, "SEND_REPLY_MESSAGE", (*Broker).sendReply, blocks | writes,
		[]rule{onTopic("topic", acl.Pub)}},
	{remoting.SendReplyMessageV2, "SEND_REPLY_MESSAGE_V2", (*Broker).sendReply, blocks | writes,
		[]rule{onTopic("b", acl.Pub)}},

	// Consumers.
	{remoting.PullMessage, "PULL_MESSAGE", selfAnswering((*Broker).pull), answersItself | reads,
		[]rule{onTopic("topic", acl.Sub), onGroup("consumerGroup", acl.Sub)}},
	{remoting.LitePullMessage, "LITE_PULL_MESSAGE", selfAnswering((*Broker).pull), answersItself | reads,
		[]rule{onTopic("topic", acl.Sub), onGroup("consumerGroup", acl.Sub)}},
	{remoting.ConsumerSendBack, "CONSUMER_SEND_MSG_BACK", (*Broker).sendBack, blocks | writes,
		[]rule{onGroup("group", acl.Sub), onRecord(acl.Sub)}},
	{remoting.QueryConsumerOffset, "QUERY_CONSUMER_OFFSET", (*Broker).queryOffset, blocks,
		[]rule{onTopic("topic", acl.Sub|acl.Get), onGroup("consumerGroup", acl.Sub|acl.Get)}},
	{remoting.UpdateConsumerOffset, "UPDATE_CONSUMER_OFFSET", (*Broker).updateOffset, immediate,
		[]rule{onTopic("topic", acl.Sub|acl.Update), onGroup("consumerGroup", acl.Sub|acl.Update)}},
	{remoting.GetMaxOffset, "GET_MAX_OFFSET", (*Broker).maxOffset, immediate,
		[]rule{onTopic("topic", acl.Sub|acl.Get)}},
	{remoting.GetMinOffset, "GET_MIN_OFFSET", (*Broker).minOffset, blocks,
		[]rule{onTopic("topic", acl.Sub|acl.Get)}},
	{remoting.SearchOffsetByTimestamp, "SEARCH_OFFSET_BY_TIMESTAMP", (*Broker).searchOffset, searches,
		[]rule{onTopic("topic", acl.Sub|acl.Get)}},
	{remoting.GetEarliestStoreTime, "GET_EARLIEST_MSG_STORETIME", (*Broker).earliestTime, searches,
		[]rule{onTopic("topic", acl.Sub|acl.Get)}},
	{remoting.HeartBeat, "HEART_BEAT", (*Broker).heartbeat, immediate,
		[]rule{onSubscriptions}},
	{remoting.UnregisterClient, "UNREGISTER_CLIENT", (*Broker).unregisterClient, immediate,
		[]rule{ifSet("consumerGroup", onGroup, acl.Sub)}},
	{remoting.GetConsumerListByGroup, "GET_CONSUMER_LIST_BY_GROUP", (*Broker).consumerList, blocks,
		[]rule{onGroup("consumerGroup", acl.Sub|acl.Get)}},
	{remoting.CheckClientConfig, "CHECK_CLIENT_CONFIG", (*Broker).checkClient, immediate,
		[]rule{onCheckedSubscription}},
	{remoting.LockBatch, "LOCK_BATCH_MQ", (*Broker).lockQueues, immediate,
		[]rule{onLockedQueues}},
	{remoting.UnlockBatch, "UNLOCK_BATCH_MQ", (*Broker).unlockQueues, immediate,
		[]rule{onLockedQueues}},
	{remoting.ViewMessageByID, "VIEW_MESSAGE_BY_ID", (*Broker).viewMessage, searches,
		[]rule{onRecord(acl.Sub | acl.Get)}},
	{remoting.QueryMessage, "QUERY_MESSAGE", (*Broker).queryMessage, searches | bulky,
		[]rule{onTopic("topic", acl.Sub|acl.Get)}},

	// Consumers that pop.
	{remoting.PopMessage, "POP_MESSAGE", (*Broker).pop, blocks | reads | leases | polls,
		[]rule{onTopic("topic", acl.Sub), onGroup("consumerGroup", acl.Sub)}},
	{remoting.PeekMessage, "PEEK_MESSAGE", (*Broker).peek, searches | reads | leases | polls,
		[]rule{onTopic("topic", acl.Sub), onGroup("consumerGroup", acl.Sub)}},
	{remoting.Notification, "NOTIFICATION", (*Broker).notification, blocks | reads | leases | polls,
		[]rule{onTopic("topic", acl.Sub), onGroup("consumerGroup", acl.Sub)}},
	{remoting.PollingInfo, "POLLING_INFO", (*Broker).pollingInfo, immediate | reads,
		[]rule{onTopic("topic", acl.Sub), onGroup("consumerGroup", acl.Sub)}},
	{remoting.AckMessage, "ACK_MESSAGE", (*Broker).ack, blocks | leases,
		[]rule{onTopic("topic", acl.Sub), onGroup("consumerGroup", acl.Sub)}},
	{remoting.ChangeInvisibleTime, "CHANGE_MESSAGE_INVISIBLETIME", (*Broker).changeInvisibleTime, blocks | leases,
		[]rule{onTopic("topic", acl.Sub), onGroup("consumerGroup", acl.Sub)}},
	{remoting.BatchAckMessage, "BATCH_ACK_MESSAGE", (*Broker).batchAck, blocks | leases,
		[]rule{onBatchAcks}},
	{remoting.QueryAssignment, "QUERY_ASSIGNMENT", (*Broker).queryAssignment, searches | bulky,
		[]rule{onTopicAndGroupInBody(acl.Sub)}},
	{remoting.SetMessageRequestMode, "SET_MESSAGE_REQUEST_MODE", (*Broker).setMode, blocks | configures,
		[]rule{onTopicAndGroupInBody(acl.Update)}},
	{remoting.GetGroupConfig, "GET_SUBSCRIPTIONGROUP_CONFIG", (*Broker).groupConfig, blocks,
		[]rule{onGroup("group", acl.Sub|acl.Get)}},

	// Topics and groups.
	{remoting.UpdateAndCreateTopic, "UPDATE_AND_CREATE_TOPIC", (*Broker).updateTopic, blocks | configures,
		[]rule{onTopic("topic", acl.Create)}},
	{remoting.UpdateAndCreateTopicList, "UPDATE_AND_CREATE_TOPIC_LIST", (*Broker).updateTopics, blocks | configures,
		[]rule{onListedTopics}},
	{remoting.QueryConsumeQueue, "QUERY_CONSUME_QUEUE", (*Broker).queryQueue, searches | bulky,
		[]rule{onTopic("topic", acl.Get), ifSet("consumerGroup", onGroup, acl.Get)}},
	{remoting.GetTopicConfig, "GET_TOPIC_CONFIG", (*Broker).topicConfig, immediate,
		[]rule{onTopic("topic", acl.Get)}},
	{remoting.GetTopicStatsInfo, "GET_TOPIC_STATS_INFO", (*Broker).topicStats, searches | bulky,
		[]rule{onTopic("topic", acl.Get)}},
	{remoting.QueryTopicConsumeByWho, "QUERY_TOPIC_CONSUME_BY_WHO", (*Broker).topicGroups, immediate,
		[]rule{onTopic("topic", acl.Get)}},
	{remoting.DeleteTopicInBroker, "DELETE_TOPIC_IN_BROKER", (*Broker).deleteTopic, blocks | saves,
		[]rule{onTopic("topic", acl.Delete)}},
	{purge.RequestCode, "WARMLOG_TRIM", (*Broker).trim, searches,
		[]rule{superUser}},
	{groupstate.GiveUpCode, "WARMLOG_GIVE_UP", (*Broker).giveUp, searches,
		[]rule{superUser}},
	{groupstate.RemoveNodeCode, "WARMLOG_REMOVE_NODE", (*Broker).removeNode, searches,
		[]rule{superUser}},
	{remoting.GetAllTopicConfig, "GET_ALL_TOPIC_CONFIG", (*Broker).allTopics, immediate | bulky,
		[]rule{onAll(acl.Topic, acl.List)}},
	{remoting.UpdateAndCreateGroup, "UPDATE_AND_CREATE_SUBSCRIPTIONGROUP", (*Broker).updateGroup, blocks | configures,
		[]rule{onNewGroup}},
	{remoting.UpdateAndCreateGroupList, "UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST", (*Broker).updateGroups,
		blocks | configures, []rule{onListedGroups}},
	{remoting.DeleteGroup, "DELETE_SUBSCRIPTIONGROUP", (*Broker).deleteGroup, blocks | saves,
		[]rule{onGroup("groupName", acl.Delete)}},
	{remoting.GetAllGroupConfig, "GET_ALL_SUBSCRIPTIONGROUP_CONFIG", (*Broker).allGroups, immediate | bulky,
		[]rule{onAll(acl.Group, acl.List)}},
	{remoting.GetConsumerConnectionList, "GET_CONSUMER_CONNECTION_LIST", (*Broker).connections, immediate | bulky,
		[]rule{onGroup("consumerGroup", acl.Get)}},
	{remoting.GetConsumeStats, "GET_CONSUME_STATS", (*Broker).consumeStats, searches | bulky,
		[]rule{onGroup("consumerGroup", acl.Get), ifSet("topic", onTopic, acl.Get), onTopicList}},
	{remoting.ResetOffset, "INVOKE_BROKER_TO_RESET_OFFSET", (*Broker).resetOffset, searches | saves,
		[]rule{onGroup("group", acl.Update), onTopic("topic", acl.Update)}},

	// Dashboards.
	{remoting.GetProducerConnectionList, "GET_PRODUCER_CONNECTION_LIST", (*Broker).producerConnections,
		immediate | bulky, []rule{onCluster(acl.Get)}},
	{remoting.GetAllProducerInfo, "GET_ALL_PRODUCER_INFO", (*Broker).allProducers, searches | bulky,
		[]rule{onCluster(acl.Get)}},
	{remoting.GetConsumerStatus, "INVOKE_BROKER_TO_GET_CONSUMER_STATUS", (*Broker).consumerStatus, blocks,
		[]rule{onGroup("group", acl.Get), onTopic("topic", acl.Get)}},
	{remoting.GetConsumerRunningInfo, "GET_CONSUMER_RUNNING_INFO", (*Broker).runningInfo, blocks | bulky,
		[]rule{onGroup("consumerGroup", acl.Get)}},
	{remoting.ConsumeMessageDirectly, "CONSUME_MESSAGE_DIRECTLY", (*Broker).consumeDirectly, blocks,
		[]rule{onGroup("consumerGroup", acl.Sub), onRecord(acl.Sub | acl.Get)}},
	{remoting.GetSystemTopicsInBroker, "GET_SYSTEM_TOPIC_LIST_FROM_BROKER", (*Broker).systemTopics, immediate,
		[]rule{onAll(acl.Topic, acl.List)}},
	{remoting.ViewBrokerStatsData, "VIEW_BROKER_STATS_DATA", (*Broker).statsData, immediate,
		[]rule{onCluster(acl.Get)}},
	{remoting.UpdateStaticTopic, "UPDATE_AND_CREATE_STATIC_TOPIC", (*Broker).staticTopic, immediate,
		[]rule{onTopic("topic", acl.Create)}},

	// The broker.
	{remoting.GetAllConsumerOffset, "GET_ALL_CONSUMER_OFFSET", (*Broker).allOffsets, immediate | bulky,
		[]rule{onCluster(acl.Get)}},
	{remoting.GetAllDelayOffset, "GET_ALL_DELAY_OFFSET", (*Broker).allDelays, immediate,
		[]rule{onCluster(acl.Get)}},
	{remoting.GetAllMessageRequestMode, "GET_ALL_MESSAGE_REQUEST_MODE", (*Broker).allModes, immediate | bulky,
		[]rule{onCluster(acl.Get)}},
	{remoting.GetBrokerRuntimeInfo, "GET_BROKER_RUNTIME_INFO", (*Broker).runtimeInfo, blocks,
		[]rule{onCluster(acl.Get)}},
	{remoting.GetBrokerConsumeStats, "GET_BROKER_CONSUME_STATS", (*Broker).allConsumeStats, searches | bulky,
		[]rule{onCluster(acl.Get)}},
	{remoting.GetBrokerHAStatus, "GET_BROKER_HA_STATUS", (*Broker).haStatus, blocks,
		[]rule{onCluster(acl.Get)}},
	{remoting.DeleteExpiredCommitLog, "DELETE_EXPIRED_COMMITLOG", (*Broker).deleteExpired, blocks,
		[]rule{onCluster(acl.Update)}},
	{remoting.CleanExpiredQueues, "CLEAN_EXPIRED_CONSUMEQUEUE", (*Broker).cleanQueues, immediate,
		[]rule{onCluster(acl.Update)}},
	{remoting.CleanUnusedTopics, "CLEAN_UNUSED_TOPIC", (*Broker).cleanQueues, immediate,
		[]rule{onCluster(acl.Update)}},
	{remoting.GetBrokerConfig, "GET_BROKER_CONFIG", (*Broker).config, immediate,
		[]rule{onCluster(acl.Get)}},
	{remoting.UpdateBrokerConfig, "UPDATE_BROKER_CONFIG", (*Broker).updateConfig, blocks,
		[]rule{onCluster(acl.Update)}},

	// Users. Any permission to change them would include all others.
	{remoting.CreateUser, "AUTH_CREATE_USER", (*Broker).setUser, blocks,
		[]rule{superUser}},
	{remoting.UpdateUser, "AUTH_UPDATE_USER", (*Broker).setUser, blocks,
		[]rule{superUser}},
	{remoting.DeleteUser, "AUTH_DELETE_USER", (*Broker).deleteUser, blocks,
		[]rule{superUser}},
	{remoting.GetUser, "AUTH_GET_USER", (*Broker).getUsers, searches | bulky,
		[]rule{onCluster(acl.Get)}},
	{remoting.ListUsers, "AUTH_LIST_USER", (*Broker).getUsers, searches | bulky,
		[]rule{onCluster(acl.Get)}},
	{remoting.CreateACL, "AUTH_CREATE_ACL", (*Broker).setACL, blocks,
		[]rule{superUser}},
	{remoting.UpdateACL, "AUTH_UPDATE_ACL", (*Broker).setACL, blocks,
		[]rule{superUser}},
	{remoting.DeleteACL, "AUTH_DELETE_ACL", (*Broker).deleteACL, blocks,
		[]rule{superUser}},
	{remoting.GetACL, "AUTH_GET_ACL", (*Broker).getACLs, searches | bulky,
		[]rule{onCluster(acl.Get)}},
	{remoting.ListACLs, "AUTH_LIST_ACL", (*Broker).getACLs, searches | bulky,
		[]rule{onCluster(acl.Get)}},
}
