package broker

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/manualtest"
)

// Every request that a broker without access control handles has permissions in the table, and no other.
func TestEveryRequestHasPermissions(t *testing.T) {
	b, err := Open(t.Context(), Options{
		Dir:    t.TempDir(),
		Listen: "127.0.0.1:0",
		HA:     "127.0.0.1:0",
		Store:  warmlog.Options{SegmentSize: 1 << 20},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	conn, err := remoting.Dial(t.Context(), b.Address(), remoting.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	source, err := os.ReadFile("remoting/codes.go")
	if err != nil {
		t.Fatal(err)
	}
	codes := slices.Collect(maps.Keys(requestsByCode))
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
		row := requestsByCode[code]
		if listed := row != nil && len(row.needs) > 0; handled != listed {
			t.Errorf("request %d: handled is %v, but listed with permissions is %v", code, handled, listed)
		}
	}
}

func TestEachRequestHasOneRow(t *testing.T) {
	for i, row := range requestTypes {
		if other := requestsByCode[row.code]; other != &requestTypes[i] {
			t.Errorf("%s and %s have the code %d", row.name, other.name, row.code)
		}
	}
}

var updateRequests = flag.Bool("update-requests", false, "write the list of requests in docs/broker/rocketmq.md")

const (
	requestsPage    = "../docs/broker/rocketmq.md"
	requestsCommand = "go test ./broker -run TestListOfRequestsIsCurrent -update-requests"
)

func TestListOfRequestsIsCurrent(t *testing.T) {
	part := manualtest.Part{Page: requestsPage, Source: "broker/requests.go", Command: requestsCommand}
	part.Check(t, listRequests(), *updateRequests)
}

// listRequests returns requestTypes as a table in Markdown, sorted by code.
func listRequests() string {
	var table strings.Builder
	table.WriteString("\n| code | request | needs |\n| --- | --- | --- |\n")
	for _, code := range slices.Sorted(maps.Keys(requestsByCode)) {
		row := requestsByCode[code]
		var needs []string
		for _, rule := range row.needs {
			needs = append(needs, rule.text)
		}
		fmt.Fprintf(&table, "| %d | `%s` | %s |\n", code, row.name, strings.Join(needs, "; "))
	}
	return table.String() + "\n"
}
