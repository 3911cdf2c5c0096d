package config

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/node/exposure"
)

// chooseHosts sets the hosts on which a broker with a file listens, unless the operator has named them.
//
// RocketMQ listens on all interfaces. A broker whose configuration involves other machines does so too, because on the
// loopback interface it would start, and silently serve none of them. Any other broker stays on that interface, at the
// address that it advertises.
func (s *Settings) chooseHosts(in source, flags *pflag.FlagSet) {
	if !in.decides("listen") || in.all.Get("bindAddress") != "" {
		return
	}
	var forClients, forSlaves string
	if !s.involvesOtherMachines(flags) {
		forClients = cmp.Or(hostOf(s.Advertise), hostOf(s.Listen))
		forSlaves = cmp.Or(hostOf(s.AdvertiseHA), forClients)
	}
	s.Listen = net.JoinHostPort(forClients, portOf(s.Listen))
	if in.decides("ha") {
		s.HA = net.JoinHostPort(forSlaves, portOf(s.HA))
	}
}

// involvesOtherMachines reports whether a setting or a flag of the process has an address that is no loopback. That of
// the status page does not count.
func (s *Settings) involvesOtherMachines(flags *pflag.FlagSet) bool {
	addresses := append([]string{s.Advertise, s.HA, s.AdvertiseHA, s.MasterHA}, s.NameServers...)
	for _, name := range []string{"name-service", "replica", "lease", "voter", "self"} {
		if flag := flags.Lookup(name); flag != nil {
			addresses = append(addresses, addressesIn(flag.Value)...)
		}
	}
	return slices.ContainsFunc(addresses, func(address string) bool {
		return address != "" && !exposure.IsLoopback(address)
	})
}

// addressesIn returns the addresses in the value of a flag, which can be a list in brackets, or a URL.
func addressesIn(value pflag.Value) (addresses []string) {
	text := value.String()
	if value.Type() == "stringSlice" {
		text = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")
	}
	for _, item := range typed.Fields(text) {
		if _, address, isURL := strings.Cut(item, "://"); isURL {
			item = address
		}
		addresses = append(addresses, item)
	}
	return addresses
}
