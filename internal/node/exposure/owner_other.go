//go:build !linux

package exposure

import "net/netip"

func ownerOf(_, _ netip.AddrPort) (uid int, _ error) { return 0, errNoOwners }

func exists(_, _ netip.AddrPort) bool { return false }
