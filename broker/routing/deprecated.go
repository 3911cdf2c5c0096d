// Package routing forwards to github.com/warmlog/warmlog/routing, which chooses the broker that a consumer pulls from.
// Its types are aliases, so values can be passed between the two packages.
//
// Deprecated: Import github.com/warmlog/warmlog/routing.
package routing

import "github.com/warmlog/warmlog/routing"

// Answer is the type of the same name in its new package.
//
// Deprecated: Use Answer of package warmlog/routing.
type Answer = routing.Answer

// Broker is the type of the same name in its new package.
//
// Deprecated: Use Broker of package warmlog/routing.
type Broker = routing.Broker

// Choice is the type of the same name in its new package.
//
// Deprecated: Use Choice of package warmlog/routing.
type Choice = routing.Choice

// Group is the type of the same name in its new package.
//
// Deprecated: Use Group of package warmlog/routing.
type Group = routing.Group

// Peer is the type of the same name in its new package.
//
// Deprecated: Use Peer of package warmlog/routing.
type Peer = routing.Peer

// Pull is the type of the same name in its new package.
//
// Deprecated: Use Pull of package warmlog/routing.
type Pull = routing.Pull

// Queue is the type of the same name in its new package.
//
// Deprecated: Use Queue of package warmlog/routing.
type Queue = routing.Queue

// Reader is the type of the same name in its new package.
//
// Deprecated: Use Reader of package warmlog/routing.
type Reader = routing.Reader

// Rules is the type of the same name in its new package.
//
// Deprecated: Use Rules of package warmlog/routing.
type Rules = routing.Rules

// Status is the type of the same name in its new package.
//
// Deprecated: Use Status of package warmlog/routing.
type Status = routing.Status

// Table is the type of the same name in its new package.
//
// Deprecated: Use Table of package warmlog/routing.
type Table = routing.Table

// Special ids of brokers.
//
// Deprecated: Use the same names in package warmlog/routing.
const (
	AnySlave = routing.AnySlave
	MasterID = routing.MasterID
	NoBroker = routing.NoBroker
)

// The rules.
//
// Deprecated: Use the same names in package warmlog/routing.
const (
	Able     = routing.Able
	Share    = routing.Share
	Near     = routing.Near
	Hold     = routing.Hold
	Steady   = routing.Steady
	RocketMQ = routing.RocketMQ
)

// Results of a pull.
//
// Deprecated: Use the same names in package warmlog/routing.
const (
	Found               = routing.Found
	NoMatchedMessage    = routing.NoMatchedMessage
	MessageWasRemoving  = routing.MessageWasRemoving
	OffsetFoundNull     = routing.OffsetFoundNull
	OffsetOverflowBadly = routing.OffsetOverflowBadly
	OffsetOverflowOne   = routing.OffsetOverflowOne
	OffsetTooSmall      = routing.OffsetTooSmall
	NoMatchedLogicQueue = routing.NoMatchedLogicQueue
	NoMessageInQueue    = routing.NoMessageInQueue
	OffsetReset         = routing.OffsetReset
)

// Code returns the code for the status of a pull.
//
// Deprecated: Use Code of package warmlog/routing.
func Code(p Pull) int32 { return routing.Code(p) }

// Find chooses one of the brokers in a route.
//
// Deprecated: Use Find of package warmlog/routing.
func Find(addresses map[int64]string, id int64, only bool) (c Choice, ok bool) {
	return routing.Find(addresses, id, only)
}

// ParseRules parses the names of rules, separated by commas.
//
// Deprecated: Use ParseRules of package warmlog/routing.
func ParseRules(names string) (r Rules, err error) { return routing.ParseRules(names) }

// RocketMQ4 answers like RocketMQ 4.9.
//
// Deprecated: Use RocketMQ4 of package warmlog/routing.
func RocketMQ4(b Broker, g Group, p Pull) Answer { return routing.RocketMQ4(b, g, p) }

// RocketMQ5 answers like RocketMQ 5.3.
//
// Deprecated: Use RocketMQ5 of package warmlog/routing.
func RocketMQ5(b Broker, g Group, p Pull) Answer { return routing.RocketMQ5(b, g, p) }
