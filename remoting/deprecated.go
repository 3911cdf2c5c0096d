// Package remoting forwards to package broker/remoting, which implements RocketMQ's remoting protocol.
// Its types are aliases, so values can be passed between the two packages.
//
// Deprecated: Import github.com/warmlog/warmlog/broker/remoting.
package remoting

import (
	"context"

	"github.com/warmlog/warmlog/broker/remoting"
)

// Body is the type of the same name in its new package.
//
// Deprecated: Use Body of package broker/remoting.
type Body = remoting.Body

// Command is the type of the same name in its new package.
//
// Deprecated: Use Command of package broker/remoting.
type Command = remoting.Command

// Conn is the type of the same name in its new package.
//
// Deprecated: Use Conn of package broker/remoting.
type Conn = remoting.Conn

// Counters is the type of the same name in its new package.
//
// Deprecated: Use Counters of package broker/remoting.
type Counters = remoting.Counters

// Field is the type of the same name in its new package.
//
// Deprecated: Use Field of package broker/remoting.
type Field = remoting.Field

// Fields is the type of the same name in its new package.
//
// Deprecated: Use Fields of package broker/remoting.
type Fields = remoting.Fields

// Form is the encoding of a header. The field of a [Command] is named Encoding.
//
// Deprecated: Use Encoding of package broker/remoting.
type Form = remoting.Encoding

// Language is the type of the same name in its new package.
//
// Deprecated: Use Language of package broker/remoting.
type Language = remoting.Language

// Options is the type of the same name in its new package.
//
// Deprecated: Use Options of package broker/remoting.
type Options = remoting.Options

// Request is the type of the same name in its new package.
//
// Deprecated: Use Request of package broker/remoting.
type Request = remoting.Request

// Server is the type of the same name in its new package.
//
// Deprecated: Use Server of package broker/remoting.
type Server = remoting.Server

// Ticket is the type of the same name in its new package.
//
// Deprecated: Use Ticket of package broker/remoting.
type Ticket = remoting.Ticket

// Codes of answers.
//
// Deprecated: Use the same names in package broker/remoting.
const (
	Success                   = remoting.Success
	SystemError               = remoting.SystemError
	SystemBusy                = remoting.SystemBusy
	NotSupported              = remoting.NotSupported
	FlushDiskTimeout          = remoting.FlushDiskTimeout
	SlaveNotAvailable         = remoting.SlaveNotAvailable
	FlushSlaveTimeout         = remoting.FlushSlaveTimeout
	MessageIllegal            = remoting.MessageIllegal
	ServiceNotAvailable       = remoting.ServiceNotAvailable
	NoPermission              = remoting.NoPermission
	TopicNotExist             = remoting.TopicNotExist
	PullNotFound              = remoting.PullNotFound
	PullRetryImmediately      = remoting.PullRetryImmediately
	PullOffsetMoved           = remoting.PullOffsetMoved
	QueryNotFound             = remoting.QueryNotFound
	SubscriptionParseFailed   = remoting.SubscriptionParseFailed
	SubscriptionNotExist      = remoting.SubscriptionNotExist
	SubscriptionNotLatest     = remoting.SubscriptionNotLatest
	SubscriptionGroupNotExist = remoting.SubscriptionGroupNotExist
	InvalidParameter          = remoting.InvalidParameter
	ConsumerNotOnline         = remoting.ConsumerNotOnline
)

// Codes of requests.
//
// Deprecated: Use the same names in package broker/remoting.
const (
	SendMessage               = remoting.SendMessage
	PullMessage               = remoting.PullMessage
	QueryMessage              = remoting.QueryMessage
	QueryConsumerOffset       = remoting.QueryConsumerOffset
	UpdateConsumerOffset      = remoting.UpdateConsumerOffset
	UpdateAndCreateTopic      = remoting.UpdateAndCreateTopic
	GetAllTopicConfig         = remoting.GetAllTopicConfig
	UpdateBrokerConfig        = remoting.UpdateBrokerConfig
	GetBrokerConfig           = remoting.GetBrokerConfig
	GetBrokerRuntimeInfo      = remoting.GetBrokerRuntimeInfo
	SearchOffsetByTimestamp   = remoting.SearchOffsetByTimestamp
	GetMaxOffset              = remoting.GetMaxOffset
	GetMinOffset              = remoting.GetMinOffset
	GetEarliestStoreTime      = remoting.GetEarliestStoreTime
	ViewMessageByID           = remoting.ViewMessageByID
	HeartBeat                 = remoting.HeartBeat
	UnregisterClient          = remoting.UnregisterClient
	ConsumerSendBack          = remoting.ConsumerSendBack
	GetConsumerListByGroup    = remoting.GetConsumerListByGroup
	NotifyConsumerIDsChanged  = remoting.NotifyConsumerIDsChanged
	LockBatch                 = remoting.LockBatch
	UnlockBatch               = remoting.UnlockBatch
	GetAllConsumerOffset      = remoting.GetAllConsumerOffset
	GetAllDelayOffset         = remoting.GetAllDelayOffset
	CheckClientConfig         = remoting.CheckClientConfig
	DeleteKVConfig            = remoting.DeleteKVConfig
	RegisterBroker            = remoting.RegisterBroker
	UnregisterBroker          = remoting.UnregisterBroker
	GetRouteByTopic           = remoting.GetRouteByTopic
	GetBrokerClusterInfo      = remoting.GetBrokerClusterInfo
	UpdateAndCreateGroup      = remoting.UpdateAndCreateGroup
	ResetOffset               = remoting.ResetOffset
	GetAllGroupConfig         = remoting.GetAllGroupConfig
	GetTopicStatsInfo         = remoting.GetTopicStatsInfo
	GetConsumerConnectionList = remoting.GetConsumerConnectionList
	GetAllTopicList           = remoting.GetAllTopicList
	DeleteGroup               = remoting.DeleteGroup
	GetConsumeStats           = remoting.GetConsumeStats
	DeleteTopicInBroker       = remoting.DeleteTopicInBroker
	DeleteTopicInNameServer   = remoting.DeleteTopicInNameServer
	QueryTopicConsumeByWho    = remoting.QueryTopicConsumeByWho
	SendMessageV2             = remoting.SendMessageV2
	GetBrokerConsumeStats     = remoting.GetBrokerConsumeStats
	SendBatchMessage          = remoting.SendBatchMessage
	QueryDataVersion          = remoting.QueryDataVersion
	GetTopicConfig            = remoting.GetTopicConfig
	LitePullMessage           = remoting.LitePullMessage
	GetAllMessageRequestMode  = remoting.GetAllMessageRequestMode
	GetBrokerMemberGroup      = remoting.GetBrokerMemberGroup
	BrokerHeartbeat           = remoting.BrokerHeartbeat
)

// The protocol version, and the encodings of a header.
//
// Deprecated: Use the same names in package broker/remoting.
const (
	Version = remoting.Version
	JSON    = remoting.JSON
	Binary  = remoting.Binary
)

// Languages of peers.
//
// Deprecated: Use the same names in package broker/remoting.
const (
	Java   = remoting.Java
	Cpp    = remoting.Cpp
	DotNet = remoting.DotNet
	Python = remoting.Python
	Delphi = remoting.Delphi
	Erlang = remoting.Erlang
	Ruby   = remoting.Ruby
	Other  = remoting.Other
	HTTP   = remoting.HTTP
	Go     = remoting.Go
	PHP    = remoting.PHP
	OMS    = remoting.OMS
	Rust   = remoting.Rust
	NodeJS = remoting.NodeJS
)

// Errors, with the same values as in package broker/remoting.
//
// Deprecated: Use the same names in that package.
var (
	ErrAnswered = remoting.ErrAnswered
	ErrClosed   = remoting.ErrClosed
	ErrFrame    = remoting.ErrFrame
	ErrFull     = remoting.ErrFull
	ErrSlow     = remoting.ErrSlow
)

// Append appends a frame.
//
// Deprecated: Use Append of package broker/remoting.
func Append(b []byte, c *Command) []byte { return remoting.Append(b, c) }

// AppendHead appends a frame without its body.
//
// Deprecated: Use AppendHead of package broker/remoting.
func AppendHead(b []byte, c *Command, body int) []byte { return remoting.AppendHead(b, c, body) }

// Decode decodes a frame without its first four bytes.
//
// Deprecated: Use Decode of package broker/remoting.
func Decode(b []byte, c *Command) error { return remoting.Decode(b, c) }

// Dial connects to a server.
//
// Deprecated: Use Dial of package broker/remoting.
func Dial(ctx context.Context, address string, o Options) (*Conn, error) {
	return remoting.Dial(ctx, address, o)
}

// NewServer returns a server without a listener.
//
// Deprecated: Use NewServer of package broker/remoting.
func NewServer(o Options) *Server { return remoting.NewServer(o) }
