package exposure

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
)

// The files of a store are closed to other accounts, but each account can connect to the loopback interface. So a port
// without credentials asks the kernel which account owns the other end of each connection.

// ErrAccount is in the error for a connection that a port without credentials does not serve.
var ErrAccount = errors.New("has no credentials, and so serves only the account of its process, and root")

// ErrLeft is also in that error if the client has closed its socket. Any client does that when it stops or gives up, so
// it is no reason for a warning.
var ErrLeft = errors.New("it has closed its socket")

// errNoOwners is the error of ownerOf on a system that does not report the owner of a socket.
var errNoOwners = errors.New("the system does not report the owner of a socket")

// AdmitPeer returns an error if a port for other nodes must refuse a connection because of its account. The last
// arguments are those of replication.Security. Call it soon after Accept, because a closed socket has no owner.
func AdmitPeer(port string, conn net.Conn, shared []byte, config *tls.Config, isTrusted bool) error {
	if isTrusted || HasCredentials(shared, config) {
		return nil
	}
	return admit(port, conn, "Options.Secret")
}

// GuardClients returns the listener of a port for clients. Without users and a trusted network, its Accept returns a
// [*Refused] for each connection of another account.
func GuardClients(port string, l net.Listener, hasUsers, isTrusted bool) net.Listener {
	if isTrusted || hasUsers {
		return l
	}
	return &guard{l, port}
}

// Refused is a connection whose client only gets the cause as an answer.
type Refused struct {
	net.Conn
	Cause error
}

type guard struct {
	net.Listener
	port string
}

// Accept implements net.Listener.
func (g *guard) Accept() (net.Conn, error) {
	conn, err := g.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if cause := admit(g.port, conn, "Options.Users"); cause != nil {
		return &Refused{conn, cause}, nil
	}
	return conn, nil
}

// admit returns an error unless the other end of a connection belongs to the account of this process or to root.
// credentials is the option that would admit other accounts.
func admit(port string, conn net.Conn, credentials string) error {
	local, remote := addressOf(conn.LocalAddr()), addressOf(conn.RemoteAddr())
	if !isOfKernel(conn, local, remote) {
		return nil
	}
	const format = "%s %w, but %w: give the server %s, or Options.TrustedNetwork if you trust each account"
	switch owner, err := ownerOf(remote, local); {
	case errors.Is(err, errNoOwners):
	case err != nil:
		return fmt.Errorf(format, port, ErrAccount, fmt.Errorf("the client's account is unknown: %w", err), credentials)
	case owner != 0 && owner != os.Geteuid():
		return fmt.Errorf(format, port, ErrAccount, fmt.Errorf("the client has the user id %d", owner), credentials)
	}
	return nil
}

// isOfKernel reports whether a connection is one of the kernel's TCP. A network in memory has the same addresses, but
// no other process can reach it. A wrapper can hide the type of a socket, so the kernel is asked about other types.
func isOfKernel(conn net.Conn, local, remote netip.AddrPort) bool {
	switch conn := conn.(type) {
	case *net.TCPConn:
		return true
	case interface{ NetConn() net.Conn }: // TLS, or the shared port
		return isOfKernel(conn.NetConn(), local, remote)
	}
	return local.IsValid() && remote.IsValid() && exists(local, remote)
}

// addressOf returns the zero value for an address that is not one of TCP. It unmaps IPv4 addresses, because the two
// ends of one connection can be sockets of different families.
func addressOf(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	at := tcp.AddrPort()
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}
