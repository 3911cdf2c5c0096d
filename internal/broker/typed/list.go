package typed

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"unicode"
)

// Fields splits a list at commas, semicolons, white space and quotes, and drops empty items. The full-width comma and
// semicolon of Chinese keyboards separate too.
func Fields(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool {
		return unicode.IsSpace(r) || strings.ContainsRune(`,;"'，；`, r)
	})
}

// ParseAddresses parses a list of HOST:PORT to connect to, and drops duplicates. See Fields for the separators.
func ParseAddresses(text string) ([]string, error) {
	return appendAddresses(nil, text)
}

func appendAddresses(list []string, text string) ([]string, error) {
	for _, address := range Fields(text) {
		if !isAddress(address) {
			return nil, fmt.Errorf("%q is not an address of the form HOST:PORT", address)
		}
		if !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	return list, nil
}

func isAddress(text string) bool {
	host, service, err := net.SplitHostPort(text)
	// To pflag, -namesrv=a:1 is the flag -n with the value amesrv=a:1.
	isForeign := func(r rune) bool { return r == '/' || r == '=' || !unicode.IsPrint(r) }
	if err != nil || strings.ContainsFunc(host, isForeign) {
		return false
	}
	port, err := net.LookupPort("tcp", service)
	return err == nil && port != 0
}
