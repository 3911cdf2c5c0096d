package broker

import (
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
)

// handler handles a request. It fills the answer, or returns an error.
type handler struct {
	handle func(b *Broker, r *remoting.Request, answer *remoting.Command) error
	mode   mode
}

// mode says how a handler is run.
type mode byte

const (
	blocks   mode = 1 << iota // may block: runs in a goroutine of its own, so that the connection's other requests continue
	searches                  // likewise, and needs much CPU time or many disk reads: Broker.searching limits their number
	saves                     // changes the tables, which are saved before the answer
)

// handlers has the requests with an immediate answer. Sends and pulls, which are answered later, are in Broker.handle.
// Each request also needs a row in permissions.
var handlers = map[int32]handler{
	remoting.ConsumerSendBack:          {(*Broker).sendBack, blocks},
	remoting.EndTransaction:            {(*Broker).endTransaction, blocks},
	remoting.RecallMessage:             {(*Broker).recall, searches},
	remoting.SendReplyMessage:          {(*Broker).sendReply, blocks},
	remoting.SendReplyMessageV2:        {(*Broker).sendReply, blocks},
	remoting.QueryConsumerOffset:       {(*Broker).queryOffset, blocks},
	remoting.UpdateConsumerOffset:      {(*Broker).updateOffset, 0},
	remoting.GetMaxOffset:              {(*Broker).maxOffset, 0},
	remoting.GetMinOffset:              {(*Broker).minOffset, 0},
	remoting.SearchOffsetByTimestamp:   {(*Broker).searchOffset, searches},
	remoting.GetEarliestStoreTime:      {(*Broker).earliestTime, searches},
	remoting.HeartBeat:                 {(*Broker).heartbeat, 0},
	remoting.UnregisterClient:          {(*Broker).unregisterClient, 0},
	remoting.GetConsumerListByGroup:    {(*Broker).consumerList, blocks},
	remoting.CheckClientConfig:         {(*Broker).checkClient, 0},
	remoting.LockBatch:                 {(*Broker).lockQueues, 0},
	remoting.UnlockBatch:               {(*Broker).unlockQueues, 0},
	remoting.ViewMessageByID:           {(*Broker).viewMessage, searches},
	remoting.QueryMessage:              {(*Broker).queryMessage, searches},
	remoting.UpdateAndCreateTopic:      {(*Broker).updateTopic, blocks | saves},
	remoting.GetTopicConfig:            {(*Broker).topicConfig, 0},
	remoting.DeleteTopicInBroker:       {(*Broker).deleteTopic, blocks | saves},
	remoting.UpdateAndCreateGroup:      {(*Broker).updateGroup, blocks | saves},
	remoting.DeleteGroup:               {(*Broker).deleteGroup, blocks | saves},
	remoting.CreateUser:                {(*Broker).setUser, blocks},
	remoting.UpdateUser:                {(*Broker).setUser, blocks},
	remoting.DeleteUser:                {(*Broker).deleteUser, blocks},
	remoting.GetUser:                   {(*Broker).getUsers, searches},
	remoting.ListUsers:                 {(*Broker).getUsers, searches},
	remoting.CreateACL:                 {(*Broker).setACL, blocks},
	remoting.UpdateACL:                 {(*Broker).setACL, blocks},
	remoting.DeleteACL:                 {(*Broker).deleteACL, blocks},
	remoting.GetACL:                    {(*Broker).getACLs, searches},
	remoting.ListACLs:                  {(*Broker).getACLs, searches},
	remoting.GetAllTopicConfig:         {(*Broker).allTopics, 0},
	remoting.GetAllGroupConfig:         {(*Broker).allGroups, 0},
	remoting.GetAllConsumerOffset:      {(*Broker).allOffsets, 0},
	remoting.GetAllDelayOffset:         {(*Broker).allDelays, 0},
	remoting.UpdateBrokerConfig:        {(*Broker).updateConfig, blocks},
	remoting.ResetOffset:               {(*Broker).resetOffset, searches | saves},
	remoting.PopMessage:                {(*Broker).pop, blocks},
	remoting.PeekMessage:               {(*Broker).peek, searches},
	remoting.Notification:              {(*Broker).notification, blocks},
	remoting.PollingInfo:               {(*Broker).pollingInfo, 0},
	remoting.AckMessage:                {(*Broker).ack, blocks},
	remoting.BatchAckMessage:           {(*Broker).batchAck, blocks},
	remoting.ChangeInvisibleTime:       {(*Broker).changeInvisibleTime, blocks},
	remoting.GetGroupConfig:            {(*Broker).groupConfig, blocks},
	remoting.QueryAssignment:           {(*Broker).queryAssignment, searches},
	remoting.SetMessageRequestMode:     {(*Broker).setMode, blocks | saves},
	remoting.GetAllMessageRequestMode:  {(*Broker).allModes, 0},
	remoting.GetBrokerRuntimeInfo:      {(*Broker).runtimeInfo, blocks},
	remoting.GetTopicStatsInfo:         {(*Broker).topicStats, searches},
	remoting.GetConsumeStats:           {(*Broker).consumeStats, searches},
	remoting.GetConsumerConnectionList: {(*Broker).connections, 0},
	remoting.GetProducerConnectionList: {(*Broker).producerConnections, 0},
	remoting.GetAllProducerInfo:        {(*Broker).allProducers, searches},
	remoting.GetConsumerStatus:         {(*Broker).consumerStatus, blocks},
	remoting.GetConsumerRunningInfo:    {(*Broker).runningInfo, blocks},
	remoting.ConsumeMessageDirectly:    {(*Broker).consumeDirectly, blocks},
	remoting.GetSystemTopicsInBroker:   {(*Broker).systemTopics, 0},
	remoting.ViewBrokerStatsData:       {(*Broker).statsData, 0},
	remoting.UpdateStaticTopic:         {(*Broker).staticTopic, 0},
	remoting.GetBrokerConsumeStats:     {(*Broker).allConsumeStats, searches},
	remoting.QueryTopicConsumeByWho:    {(*Broker).topicGroups, 0},
	remoting.GetBrokerConfig:           {(*Broker).config, 0},
}

// handle handles a request of a client. It does not block.
func (b *Broker) handle(r *remoting.Request) {
	if err := b.authorize(r); err != nil {
		b.deny(r, err)
		return
	}
	switch r.Code {
	case remoting.SendMessage, remoting.SendMessageV2, remoting.SendBatchMessage:
		b.send(r)
		return

	case remoting.PullMessage, remoting.LitePullMessage:
		b.pull(r)
		return
	}
	h := handlers[r.Code]
	if h.mode&(blocks|searches) == 0 {
		b.reply(r, h)
		return
	}
	if kept := r.Keep(); kept != nil {
		b.runAsync(r.Ticket(), func() {
			if h.mode&searches != 0 {
				select {
				case b.searching <- struct{}{}:
					defer func() { <-b.searching }()
				case <-kept.Conn().Done():
					_ = kept.Ticket().Answer(&remoting.Command{}) // frees the request
					return
				}
			}
			b.reply(kept, h)
		})
	}
}

// goroutineBytes is the approximate memory of a goroutine that handles a request.
const goroutineBytes = 8 << 10

// runAsync runs f in a goroutine, unless the connection has ended. f answers the request.
func (b *Broker) runAsync(t remoting.Ticket, f func()) {
	if t.AddMemory(goroutineBytes) == nil {
		b.work.Go(f)
	}
}

// reply runs a handler and sends its answer.
func (b *Broker) reply(r *remoting.Request, h handler) {
	answer := &remoting.Command{}
	err := protocol.Refuse(remoting.NotSupported, "request code %d is not supported", r.Code)
	if h.handle != nil {
		err = h.handle(b, r, answer)
	}
	if err == nil && h.mode&saves != 0 {
		err = b.saveTables()
	}
	protocol.SetError(answer, err)
	_ = r.Ticket().Answer(answer) // fails if the client has left
}

// requireMaster returns an error if this broker is a slave. Its code makes producers of all versions try another broker.
func (b *Broker) requireMaster() error {
	if b.node.IsMaster() {
		return nil
	}
	return protocol.Refuse(remoting.ServiceNotAvailable, "this broker is a slave: send the request to its master")
}
