// Package exposure decides which ports need credentials: those that other machines can reach, unless the user has
// declared the network trusted. A port on the loopback interface does without them, but then serves only the account of
// its process, and root: see account.go.
//
// Invariant: the owner of a port checks the address that its listener has bound, before it accepts a connection. A name
// does not prove where a port is, because it can resolve to several addresses, and to others at the next lookup.
// Callers also check a [Planned] address, so that most starts fail before they change a file.
package exposure

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/warmlog/warmlog/internal/node/secret"
)

// ErrOpen is in the error for a port that needs credentials, and has none.
var ErrOpen = errors.New("would admit other machines without credentials")

// Planned is a HOST:PORT on which a server is going to listen. If its host is a name, it passes all checks.
type Planned string

// Network implements net.Addr.
func (Planned) Network() string { return "tcp" }

// String implements net.Addr.
func (p Planned) String() string { return string(p) }

// isReachable reports whether other machines may reach a port. They may if the kind of its address is unknown.
func isReachable(at net.Addr) bool {
	switch at := at.(type) {
	case *net.UnixAddr:
		return false
	case Planned:
		host, _, invalid := net.SplitHostPort(string(at)) // the attempt to listen reports that error
		ip, err := netip.ParseAddr(host)
		return invalid == nil && (host == "" || err == nil && !ip.IsLoopback())
	}
	bound, err := netip.ParseAddrPort(at.String())
	return err != nil || !bound.Addr().IsLoopback()
}

// IsLoopback reports whether HOST:PORT is on the loopback interface. It resolves no name, which could delay the start.
func IsLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	name := "." + strings.TrimSuffix(strings.ToLower(host), ".")
	return net.ParseIP(host).IsLoopback() || strings.HasSuffix(name, ".localhost")
}

// IsRemote reports whether a connection to HOST:PORT may leave this machine.
func IsRemote(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host != "" && !net.ParseIP(host).IsUnspecified() && !IsLoopback(address)
}

// HasCredentials reports whether a secret or a configuration of TLS, which may be nil, authenticates other nodes.
func HasCredentials(shared []byte, config *tls.Config) bool {
	return !secret.IsBlank(shared) || verifiesClients(config)
}

func verifiesClients(c *tls.Config) bool {
	if c == nil || c.GetConfigForClient != nil { // that function can return a configuration which admits all clients
		return false
	}
	hasOwnCheck := c.VerifyPeerCertificate != nil || c.VerifyConnection != nil
	switch c.ClientAuth {
	case tls.RequireAndVerifyClientCert:
		return c.ClientCAs != nil || hasOwnCheck // without a pool, each certificate of a public authority is valid
	case tls.RequireAnyClientCert:
		return hasOwnCheck
	}
	return false
}

// Names of the ports, for errors.
const (
	Replication = "the replication port"
	Voter       = "the port of the voter"
	Broker      = "the port for clients"
	NameService = "the name service"
)

// CheckPeers returns an error if a port for other nodes lacks the credentials that it needs. The last arguments are
// those of replication.Security.
func CheckPeers(port string, at net.Addr, shared []byte, config *tls.Config, isTrusted bool) error {
	if isTrusted || HasCredentials(shared, config) || !isReachable(at) {
		return nil
	}
	return fmt.Errorf("%s at %s %w: set Options.Security.Secret, or verify client certificates with "+
		"Options.Security.TLS; if you trust each machine that reaches the port, set Options.TrustedNetwork instead",
		port, at, ErrOpen)
}

// CheckClients returns an error if a port for clients lacks the users that it needs. owner is the name of the type that
// has the fields Users and TrustedNetwork.
func CheckClients(port string, at net.Addr, owner string, hasUsers, isTrusted bool) error {
	if isTrusted || hasUsers || !isReachable(at) {
		return nil
	}
	return fmt.Errorf("%s at %s %w: set %s.Users; if you trust each machine that reaches the port, "+
		"set %[4]s.TrustedNetwork instead", port, at, ErrOpen, owner)
}
