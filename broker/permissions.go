package broker

import (
	"strings"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
)

// permissions has the rules of every request, all of which must hold. With access control, a request without a row is
// refused. A rule must read the same fields as the handler. Of several actions, one is enough.
//
// Source: DefaultAuthorizationContextBuilder, and the annotations of RocketMQ's request headers.
var permissions = map[int32][]rule{
	// Producers.
	remoting.SendMessage:      {onTopic("topic", acl.Pub)},
	remoting.SendMessageV2:    {onTopic("b", acl.Pub)},
	remoting.SendBatchMessage: {onTopic("b", acl.Pub)},

	// Transactions, timer messages and replies.
	remoting.EndTransaction:     {onRecord},
	remoting.RecallMessage:      {onTopic("topic", acl.Pub)},
	remoting.SendReplyMessage:   {onTopic("topic", acl.Pub)},
	remoting.SendReplyMessageV2: {onTopic("b", acl.Pub)},

	// Consumers.
	remoting.PullMessage:             {onTopicAndGroup(acl.Sub)},
	remoting.LitePullMessage:         {onTopicAndGroup(acl.Sub)},
	remoting.ConsumerSendBack:        {onGroup("group", acl.Sub), onRecord},
	remoting.QueryConsumerOffset:     {onTopicAndGroup(acl.Sub | acl.Get)},
	remoting.UpdateConsumerOffset:    {onTopicAndGroup(acl.Sub | acl.Update)},
	remoting.GetMaxOffset:            {onTopic("topic", acl.Sub|acl.Get)},
	remoting.GetMinOffset:            {onTopic("topic", acl.Sub|acl.Get)},
	remoting.SearchOffsetByTimestamp: {onTopic("topic", acl.Sub|acl.Get)},
	remoting.GetEarliestStoreTime:    {onTopic("topic", acl.Sub|acl.Get)},
	remoting.HeartBeat:               {onSubscriptions},
	remoting.UnregisterClient:        {ifSet("consumerGroup", onGroup, acl.Sub)},
	remoting.GetConsumerListByGroup:  {onGroup("consumerGroup", acl.Sub|acl.Get)},
	remoting.CheckClientConfig:       {onCheckedSubscription},
	remoting.LockBatch:               {onLockedQueues},
	remoting.UnlockBatch:             {onLockedQueues},
	remoting.ViewMessageByID:         {onRecord},
	remoting.QueryMessage:            {onTopic("topic", acl.Sub|acl.Get)},

	// Consumers that pop.
	remoting.PopMessage:            {onTopicAndGroup(acl.Sub)},
	remoting.PeekMessage:           {onTopicAndGroup(acl.Sub)},
	remoting.Notification:          {onTopicAndGroup(acl.Sub)},
	remoting.PollingInfo:           {onTopicAndGroup(acl.Sub)},
	remoting.AckMessage:            {onTopicAndGroup(acl.Sub)},
	remoting.ChangeInvisibleTime:   {onTopicAndGroup(acl.Sub)},
	remoting.BatchAckMessage:       {onBatchAcks},
	remoting.QueryAssignment:       {onTopicAndGroupInBody(acl.Sub)},
	remoting.SetMessageRequestMode: {onTopicAndGroupInBody(acl.Update)},
	remoting.GetGroupConfig:        {onGroup("group", acl.Sub|acl.Get)},

	// Topics and groups.
	remoting.UpdateAndCreateTopic:      {onTopic("topic", acl.Create)},
	remoting.GetTopicConfig:            {onTopic("topic", acl.Get)},
	remoting.GetTopicStatsInfo:         {onTopic("topic", acl.Get)},
	remoting.QueryTopicConsumeByWho:    {onTopic("topic", acl.Get)},
	remoting.DeleteTopicInBroker:       {onTopic("topic", acl.Delete)},
	remoting.GetAllTopicConfig:         {onAll(acl.Topic, acl.List)},
	remoting.UpdateAndCreateGroup:      {onNewGroup},
	remoting.DeleteGroup:               {onGroup("groupName", acl.Delete)},
	remoting.GetAllGroupConfig:         {onAll(acl.Group, acl.List)},
	remoting.GetConsumerConnectionList: {onGroup("consumerGroup", acl.Get)},
	remoting.GetConsumeStats:           {onGroup("consumerGroup", acl.Get), ifSet("topic", onTopic, acl.Get), onTopicList},
	remoting.ResetOffset:               {onGroup("group", acl.Update), onTopic("topic", acl.Update)},

	// Dashboards.
	remoting.GetProducerConnectionList: {onCluster(acl.Get)},
	remoting.GetAllProducerInfo:        {onCluster(acl.Get)},
	remoting.GetConsumerStatus:         {onGroup("group", acl.Get), onTopic("topic", acl.Get)},
	remoting.GetConsumerRunningInfo:    {onGroup("consumerGroup", acl.Get)},
	remoting.ConsumeMessageDirectly:    {onGroup("consumerGroup", acl.Sub), onRecord},
	remoting.GetSystemTopicsInBroker:   {onAll(acl.Topic, acl.List)},
	remoting.ViewBrokerStatsData:       {onCluster(acl.Get)},
	remoting.UpdateStaticTopic:         {onTopic("topic", acl.Create)},

	// The broker.
	remoting.GetAllConsumerOffset:     {onCluster(acl.Get)},
	remoting.GetAllDelayOffset:        {onCluster(acl.Get)},
	remoting.GetAllMessageRequestMode: {onCluster(acl.Get)},
	remoting.GetBrokerRuntimeInfo:     {onCluster(acl.Get)},
	remoting.GetBrokerConsumeStats:    {onCluster(acl.Get)},
	remoting.GetBrokerConfig:          {onCluster(acl.Get)},
	remoting.UpdateBrokerConfig:       {onCluster(acl.Update)},

	// Users. Any permission to change them would include all others.
	remoting.CreateUser: {superUser},
	remoting.UpdateUser: {superUser},
	remoting.DeleteUser: {superUser},
	remoting.GetUser:    {onCluster(acl.Get)},
	remoting.ListUsers:  {onCluster(acl.Get)},
	remoting.CreateACL:  {superUser},
	remoting.UpdateACL:  {superUser},
	remoting.DeleteACL:  {superUser},
	remoting.GetACL:     {onCluster(acl.Get)},
	remoting.ListACLs:   {onCluster(acl.Get)},
}

// rule checks a permission that a request needs. It must not block.
type rule func(*access)

// onRecord marks requests with the offset of a message. Their handlers read the record, and call Broker.authorizeRecord.
func onRecord(*access) {}

func superUser(a *access) {
	if a.err == nil && !a.user.Super {
		a.err = protocol.Refuse(remoting.NoPermission, "user %q is not a super user", a.request.AccessKey())
	}
}

func onTopic(field string, actions acl.Actions) rule {
	return func(a *access) { a.topic(a.field(field), actions) }
}

func onGroup(field string, actions acl.Actions) rule {
	return func(a *access) { a.group(a.field(field), actions) }
}

func onTopicAndGroup(actions acl.Actions) rule {
	return func(a *access) {
		a.topic(a.field("topic"), actions)
		a.group(a.field("consumerGroup"), actions)
	}
}

func onCluster(actions acl.Actions) rule {
	return func(a *access) { a.need(acl.Cluster+a.cluster, actions) }
}

// onAll needs an entry for all topics, or for all groups.
func onAll(kind string, actions acl.Actions) rule {
	return func(a *access) { a.need(kind+"*", actions) }
}

// ifSet checks an optional field.
func ifSet(field string, on func(string, acl.Actions) rule, actions acl.Actions) rule {
	check := on(field, actions)
	return func(a *access) {
		if a.field(field) != "" {
			check(a)
		}
	}
}

func onTopicList(a *access) {
	for topic := range strings.SplitSeq(a.field("topicList"), ";") {
		if topic != "" {
			a.topic(topic, acl.Get)
		}
	}
}

func onSubscriptions(a *access) {
	for _, c := range bodyOf[clients.Heartbeat](a).ConsumerDataSet {
		a.group(c.GroupName, acl.Sub)
		for _, s := range c.SubscriptionDataSet {
			a.topic(s.Topic, acl.Sub)
		}
	}
}

func onBatchAcks(a *access) {
	for _, ack := range bodyOf[batchAcks](a).Acks {
		a.topic(ack.Topic, acl.Sub)
		a.group(ack.Group, acl.Sub)
	}
}

func onTopicAndGroupInBody(actions acl.Actions) rule {
	return func(a *access) {
		body := bodyOf[struct{ Topic, ConsumerGroup string }](a)
		a.topic(body.Topic, actions)
		a.group(body.ConsumerGroup, actions)
	}
}

func onCheckedSubscription(a *access) {
	body := bodyOf[struct {
		Group            string
		SubscriptionData clients.Subscription
	}](a)
	a.group(body.Group, acl.Sub)
	a.topic(body.SubscriptionData.Topic, acl.Sub)
}

func onLockedQueues(a *access) {
	body := bodyOf[clients.LockRequest](a)
	a.group(body.ConsumerGroup, acl.Sub)
	for _, q := range body.MQSet {
		a.topic(q.Topic, acl.Sub)
	}
}

func onNewGroup(a *access) { a.group(bodyOf[struct{ GroupName string }](a).GroupName, acl.Create) }
