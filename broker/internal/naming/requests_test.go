package naming

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/manualtest"
)

var updateRequests = flag.Bool("update-requests", false, "write the list of requests in docs/reference/requests.md")

func TestListOfRequestsIsCurrent(t *testing.T) {
	table := "\n| code | request | needs |\n| --- | --- | --- |\n"
	for _, code := range slices.Sorted(maps.Keys(requestsByCode)) {
		table += fmt.Sprintf("| %d | `%s` | %s |\n", code, requestsByCode[code].name, requestsByCode[code].needs.text)
	}
	manualtest.Part{
		Page:    "../../../docs/reference/requests.md",
		Source:  "broker/internal/naming/requests.go",
		Command: "go test ./broker/internal/naming -run TestListOfRequestsIsCurrent -update-requests",
	}.Check(t, table+"\n", *updateRequests)
}
