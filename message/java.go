package message

import (
	"encoding/binary"
	"net/netip"
	"strconv"
	"strings"
	"unicode/utf8"
)

// JavaString decodes UTF-8 as Java does, which differs from Go in the number of U+FFFD for malformed bytes.
func JavaString(b []byte) string {
	if utf8.Valid(b) {
		return string(b)
	}
	var sb strings.Builder
	for len(b) > 0 {
		r, n := javaRune(b)
		sb.WriteRune(r)
		b = b[n:]
	}
	return sb.String()
}

// JavaHash returns String.hashCode of the string that Java decodes from UTF-8: h = 31·h + c over UTF-16 code units, in
// 32 bits.
func JavaHash(b []byte) int32 {
	h := int32(0)
	for i := 0; i < len(b); {
		if len(b)-i >= 8 {
			if word := binary.LittleEndian.Uint64(b[i:]); word&highBits == 0 {
				h = h*pow31x8 + hashOfEight(word)
				i += 8
				continue
			}
		}
		if c := b[i]; c < utf8.RuneSelf {
			h = 31*h + int32(c)
			i++
			continue
		}
		r, n := javaRune(b[i:])
		i += n
		if r >= 0x10000 {
			r -= 0x10000
			h = 31*h + (0xD800 + r>>10)
			h = 31*h + (0xDC00 + r&0x3FF)
			continue
		}
		h = 31*h + r
	}
	return h
}

const (
	lowBits  = 0x0101010101010101 // of each byte in a word
	highBits = 0x80 * lowBits
	pow31x8  = 31*31*31*31*31*31*31*31%(1<<32) - 1<<32 // 31⁸ in 32 bits
)

// hashOfEight returns the Java hash of eight ASCII characters, the first in the lowest byte. It combines them in pairs,
// and those in pairs again. Each sum fits into its part of the word.
func hashOfEight(word uint64) int32 {
	const evenBytes, evenPairs = 0x00FF00FF00FF00FF, 0x0000FFFF0000FFFF
	pairs := word&evenBytes*31 + word>>8&evenBytes
	fours := pairs&evenPairs*(31*31) + pairs>>16&evenPairs
	return int32(fours)*(31*31*31*31) + int32(fours>>32)
}

// javaRune decodes one character as java.lang.String does. For malformed bytes it returns U+FFFD and how many of them
// Java replaces at once: the longest prefix of a valid character, or the three bytes of an encoded surrogate. Go
// replaces each byte.
func javaRune(b []byte) (rune, int) {
	if r, n := utf8.DecodeRune(b); r != utf8.RuneError || n > 1 {
		return r, n
	}
	const bad = utf8.RuneError
	cont := func(i int) bool { return i < len(b) && b[i]&0xC0 == 0x80 }
	switch c := b[0]; {
	case c >= 0xE0 && c <= 0xEF:
		if !cont(1) || c == 0xE0 && b[1] < 0xA0 {
			return bad, 1
		}
		if !cont(2) {
			return bad, 2
		}
		return bad, 3 // well-formed but for its value: a surrogate
	case c >= 0xF0 && c <= 0xF4:
		if !cont(1) || c == 0xF0 && b[1] < 0x90 || c == 0xF4 && b[1] > 0x8F {
			return bad, 1
		}
		if !cont(2) {
			return bad, 2
		}
		return bad, 3
	}
	return bad, 1
}

// hostOf decodes an address and its port, which has 4 bytes.
func hostOf(b []byte) netip.AddrPort {
	at := len(b) - 4
	if at != 4 && at != 16 {
		return netip.AddrPort{} // SysFlag has changed since Decode
	}
	addr, _ := netip.AddrFromSlice(b[:at])
	return netip.AddrPortFrom(addr, uint16(be.Uint32(b[at:])))
}

// appendHost encodes an address and its port. An invalid address becomes 0.0.0.0.
func appendHost(dst []byte, h netip.AddrPort) []byte {
	switch addr := h.Addr(); {
	case addr.Is6():
		b := addr.As16()
		dst = append(dst, b[:]...)
	case addr.Is4():
		b := addr.As4()
		dst = append(dst, b[:]...)
	default:
		dst = append(dst, 0, 0, 0, 0)
	}
	return be.AppendUint32(dst, uint32(h.Port()))
}

// HostString formats a host like InetSocketAddress.toString, which RocketMQ's tools print: "/127.0.0.1:10911",
// "/[1050:0:0:0:5:600:300c:326b]:10911".
func HostString(h netip.AddrPort) string {
	var sb strings.Builder
	sb.WriteByte('/')
	if addr := h.Addr(); addr.Is4() || addr.Is4In6() {
		// Java makes an Inet4Address of a mapped one.
		sb.WriteString(addr.Unmap().String())
	} else {
		sb.WriteByte('[')
		b := addr.As16()
		for i := 0; i < len(b); i += 2 {
			if i > 0 {
				sb.WriteByte(':')
			}
			sb.WriteString(strconv.FormatUint(uint64(be.Uint16(b[i:])), 16))
		}
		sb.WriteByte(']')
	}
	sb.WriteByte(':')
	sb.WriteString(strconv.Itoa(int(h.Port())))
	return sb.String()
}

// ID returns the broker's message id: store host and physical offset in upper-case hex, 32 characters for an IPv4 store
// host and 56 for an IPv6 one.
func (v *View) ID() string {
	// Copy the stored bytes: a corrupt port can have more than 16 bits.
	var b [hostV6 + 8]byte
	n := copy(b[:], v.storeHost())
	n += copy(b[n:], v.raw[atPhysical:atPhysical+8])
	return upperHex(b[:n])
}

// ID returns the message id of the record at a physical offset of a broker's log.
func ID(host netip.AddrPort, offset int64) string {
	var b [hostV6 + 8]byte
	id := be.AppendUint64(appendHost(b[:0], host), uint64(offset))
	return upperHex(id)
}

// upperHex returns the text of an id.
func upperHex(id []byte) string {
	const digits = "0123456789ABCDEF"
	text := make([]byte, 0, 2*(hostV6+8))
	for _, c := range id {
		text = append(text, digits[c>>4], digits[c&0xf])
	}
	return string(text)
}
