// Package javatext turns bytes and addresses into the texts that RocketMQ's Java code has for them.
package javatext

import (
	"encoding/binary"
	"net/netip"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/warmlog/warmlog/internal/base/javahash"
)

// Decode decodes UTF-8 as Java does, which differs from Go in the number of U+FFFD for malformed bytes.
func Decode(b []byte) string {
	if utf8.Valid(b) {
		return string(b)
	}
	var sb strings.Builder
	for len(b) > 0 {
		r, n := javahash.Rune(b)
		sb.WriteRune(r)
		b = b[n:]
	}
	return sb.String()
}

// Host formats a host like InetSocketAddress.toString, which RocketMQ's tools print: "/127.0.0.1:10911",
// "/[1050:0:0:0:5:600:300c:326b]:10911".
func Host(h netip.AddrPort) string {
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
			sb.WriteString(strconv.FormatUint(uint64(binary.BigEndian.Uint16(b[i:])), 16))
		}
		sb.WriteByte(']')
	}
	sb.WriteByte(':')
	sb.WriteString(strconv.Itoa(int(h.Port())))
	return sb.String()
}
