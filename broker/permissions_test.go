package broker

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
)

// Every request that a broker without access control handles has a row in the table of permissions, and no other.
func TestEveryRequestHasPermissions(t *testing.T) {
	b, err := Open(t.Context(), Options{Dir: t.TempDir(), Listen: "127.0.0.1:0", HA: "127.0.0.1:0", Store: warmlog.Options{SegmentSize: 1 << 20}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	conn, err := remoting.Dial(t.Context(), b.Address(), remoting.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	source, err := os.ReadFile("remoting/codes.go") // handlers lacks the requests that are answered later
	if err != nil {
		t.Fatal(err)
	}
	codes := slices.Collect(maps.Keys(handlers))
	for _, digits := range regexp.MustCompile(`\d+`).FindAllString(string(source), -1) {
		code, _ := strconv.Atoi(digits)
		codes = append(codes, int32(code))
	}
	slices.Sort(codes)
	for _, code := range slices.Compact(codes) {
		answer, err := conn.Call(t.Context(), &remoting.Command{Code: code})
		if err != nil {
			t.Fatal(err)
		}
		handled := answer.Remark != fmt.Sprintf("request code %d is not supported", code)
		if listed := len(permissions[code]) > 0; handled != listed {
			t.Errorf("request %d: handled is %v, but listed in permissions.go is %v", code, handled, listed)
		}
	}
}
