package replication

import (
	"net"
	"slices"
	"strings"
)

// warnOfLoopback warns, once, if only this machine can connect to the node although one of some addresses of its group
// is not a loopback. That is no error, because the address may be one of this machine, or a proxy may forward the port.
func (n *Node) warnOfLoopback(addresses ...string) {
	i := slices.IndexFunc(addresses, func(address string) bool {
		host, _, _ := net.SplitHostPort(address)
		return host != "" && !net.ParseIP(host).IsUnspecified() && !isLoopback(address)
	})
	if i < 0 || n.listener == nil {
		return
	}
	own, remedy := n.listener.Addr().String(), "set Options.Listen to an address that they reach"
	if !isLoopback(own) {
		own, remedy = n.o.Address, "advertise an address that they reach"
	}
	if isLoopback(own) && !n.warnedOfLoopback.Swap(true) {
		n.o.Logger.Warn("other machines cannot reach this node, whose replication port has a loopback address: "+remedy,
			"address", own, "other", addresses[i])
	}
}

// isLoopback reports whether HOST:PORT is on the loopback interface. It resolves no name, which could delay the start.
func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	name := "." + strings.TrimSuffix(strings.ToLower(host), ".")
	return net.ParseIP(host).IsLoopback() || strings.HasSuffix(name, ".localhost")
}
