package routing

// The codes of an [Answer]. They have RocketMQ's numbers, so a broker of its protocol can send them as they are.
// Source: ResponseCode, RemotingSysResponseCode.
const (
	Success              = 0  // the answer has messages
	SystemError          = 1  // the pull has failed
	SystemBusy           = 2  // the broker serves no pulls
	PullNotFound         = 19 // there is no message yet
	PullRetryImmediately = 20 // the consumer repeats its pull, at the broker that the answer names
	PullOffsetMoved      = 21 // the consumer must continue at another offset
)
