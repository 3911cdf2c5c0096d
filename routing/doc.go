// Package routing decides which broker a consumer pulls from. Its functions are pure, for authors of brokers and
// clients.
//
//	broker   result of a pull, state of the other brokers ──▶ code and broker id   [Rules.Answer]
//	client   broker id of the last answer, the route      ──▶ address              [Table], [Find]
//
// [RocketMQ4] and [RocketMQ5] behave exactly as RocketMQ 4.9 and 5.x. [Rules] improve on them. They can be chosen one
// by one; the default is all of them:
//
//	Able     consumers are only sent to slaves that can serve them
//	Share    several slaves share the consumers
//	Near     a slave in the zone of the consumer is preferred
//	Hold     a slave holds pulls that find nothing (long poll), instead of asking for an immediate retry
//	Steady   hysteresis: consumers do not alternate between master and slave
//
// The package does no input or output and starts no goroutine. It imports no part of the store, so clients can use it
// on any platform.
//
// Source: PullMessageProcessor, DefaultPullMessageResultHandler, PullAPIWrapper and MQClientInstance of RocketMQ 4.9.8
// and 5.3.
package routing
