package message

import (
	"net/netip"

	"github.com/warmlog/warmlog/internal/base/javahash"
	"github.com/warmlog/warmlog/internal/files/framing"
)

// JavaHash returns String.hashCode of the string that Java decodes from UTF-8: h = 31·h + c over UTF-16 code units, in
// 32 bits.
func JavaHash(b []byte) int32 { return javahash.Add(0, b) }

// hostOf decodes an address and its port, which has 4 bytes.
func hostOf(b []byte) netip.AddrPort {
	at := len(b) - 4
	if at != 4 && at != 16 {
		return netip.AddrPort{} // SysFlag has changed since Decode
	}
	addr, _ := netip.AddrFromSlice(b[:at])
	return netip.AddrPortFrom(addr, uint16(be.Uint32(b[at:])))
}

// putHost encodes an address and its port at the beginning of dst, and returns the rest of that. An invalid address
// becomes 0.0.0.0.
func putHost(dst []byte, h netip.AddrPort) (rest []byte) {
	addr := h.Addr()
	if addr.Is6() {
		*(*[16]byte)(dst) = addr.As16()
		be.PutUint32(dst[16:], uint32(h.Port()))
		return dst[framing.HostV6:]
	}
	var ip [4]byte
	if addr.Is4() {
		ip = addr.As4()
	}
	be.PutUint64(dst, uint64(be.Uint32(ip[:]))<<32|uint64(h.Port()))
	return dst[framing.HostV4:]
}

// ID returns the broker's message id: store host and physical offset in upper-case hex, 32 characters for an IPv4 store
// host and 56 for an IPv6 one.
func (v *View) ID() string {
	// Copy the stored bytes: a corrupt port can have more than 16 bits.
	var b [framing.HostV6 + 8]byte
	n := copy(b[:], v.storeHost())
	n += copy(b[n:], v.raw[framing.AtPhysical:framing.AtPhysical+8])
	return upperHex(b[:n])
}

// ID returns the message id of the record at a physical offset of a broker's log.
func ID(host netip.AddrPort, offset int64) string {
	var b [framing.HostV6 + 8]byte
	id := be.AppendUint64(b[:len(b)-len(putHost(b[:], host))], uint64(offset))
	return upperHex(id)
}

// upperHex returns the text of an id.
func upperHex(id []byte) string {
	const digits = "0123456789ABCDEF"
	text := make([]byte, 0, 2*(framing.HostV6+8))
	for _, c := range id {
		text = append(text, digits[c>>4], digits[c&0xf])
	}
	return string(text)
}
