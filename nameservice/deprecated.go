// Package nameservice forwards to package broker/nameservice, which implements RocketMQ's name service.
// Its types are aliases, so values can be passed between the two packages.
//
// Deprecated: Import github.com/warmlog/warmlog/broker/nameservice.
package nameservice

import (
	"github.com/warmlog/warmlog/broker/nameservice"
	"github.com/warmlog/warmlog/broker/remoting"
)

// Brokers is the type of the same name in its new package.
//
// Deprecated: Use Brokers of package broker/nameservice.
type Brokers = nameservice.Brokers

// Registered is the type of the same name in its new package.
//
// Deprecated: Use Registered of package broker/nameservice.
type Registered = nameservice.Registered

// Registration is the type of the same name in its new package.
//
// Deprecated: Use Registration of package broker/nameservice.
type Registration = nameservice.Registration

// Server is the type of the same name in its new package.
//
// Deprecated: Use Server of package broker/nameservice.
type Server = nameservice.Server

// Table is the type of the same name in its new package.
//
// Deprecated: Use Table of package broker/nameservice.
type Table = nameservice.Table

// Errors, with the same values as in package broker/nameservice.
//
// Deprecated: Use the same names in that package.
var (
	ErrFull         = nameservice.ErrFull
	ErrRegistration = nameservice.ErrRegistration
)

// NewServer returns a name server.
//
// Deprecated: Use NewServer of package broker/nameservice.
func NewServer(o remoting.Options) *Server { return nameservice.NewServer(o) }

// Expiry is how long a broker stays in the routes after its last registration.
//
// Deprecated: Use Expiry of package broker/nameservice.
const Expiry = nameservice.Expiry

// Client is the type of the same name in its new package.
//
// Deprecated: Use Registrar of package broker/nameservice.
type Client = nameservice.Client

// NewClient returns a client of name servers, HOST:PORT each.
//
// Deprecated: Use NewRegistrar of package broker/nameservice.
func NewClient(addresses ...string) *Client { return nameservice.NewClient(addresses...) }
