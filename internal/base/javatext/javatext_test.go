package javatext_test

import (
	"net/netip"
	"testing"

	"github.com/warmlog/warmlog/internal/base/javatext"
)

func TestHostIsPrintedAsInJava(t *testing.T) {
	for host, want := range map[string]string{
		"127.0.0.1:54321":                   "/127.0.0.1:54321",
		"[::1]:10911":                       "/[0:0:0:0:0:0:0:1]:10911",
		"[1050::5:600:300c:326b]:10911":     "/[1050:0:0:0:5:600:300c:326b]:10911",
		"[::ffff:10.1.2.3]:1":               "/10.1.2.3:1",
		"[2001:db8:0:1234:abcd::ff]:65535":  "/[2001:db8:0:1234:abcd:0:0:ff]:65535",
		"[fe80:0:0:0:204:61ff:fe9d:f156]:0": "/[fe80:0:0:0:204:61ff:fe9d:f156]:0",
	} {
		if got := javatext.Host(netip.MustParseAddrPort(host)); got != want {
			t.Errorf("%s: %s, want %s", host, got, want)
		}
	}
}
