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
	"github.com/warmlog/warmlog/internal/testing/brokertest"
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
	conn := brokertest.Dial(t, b.Address())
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
		answer := brokertest.Ask(t, conn, &remoting.Command{Code: code})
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

var updateRequests = flag.Bool("update-requests", false, "write the list of requests in docs/reference/requests.md")

const (
	requestsPage    = "../docs/reference/requests.md"
	requestsCommand = "go test ./broker -run TestListOfRequestsIsCurrent -update-requests"
)

func TestListOfRequestsIsCurrent(t *testing.T) {
	part := manualtest.Part{Page: requestsPage, Source: "broker/requests.go", Command: requestsCommand}
	part.Check(t, listRequests(), *updateRequests)
}

// requestNotes has the limits of single requests, and their differences from RocketMQ, by name.
var requestNotes = map[string]string{
	"SEND_BATCH_MESSAGE": "A batch has up to 65,536 messages. They inherit its properties, and also its keys " +
		"if none of them has keys.",
	"PULL_MESSAGE": "A pull gets up to 1,024 messages, and waits for up to 20 s. If retention has deleted " +
		"unread messages, the field `lostMessages` of the answer counts them. The [comment of package " +
		"getmessage](../../getmessage/doc.go) lists how answers differ from those of RocketMQ.",
	"QUERY_MESSAGE": "The answer has at most 64 messages and 8 MiB.",
	"UPDATE_CONSUMER_OFFSET": "A commit is ignored if it is beyond the end of its queue, or if its consumer " +
		"has not yet learnt of a reset, a fail-over or the deletion of the topic. The answer then has a remark. If " +
		"the first commit of a group is beyond the end, the group begins at that end.",
	"INVOKE_BROKER_TO_GET_CONSUMER_STATUS": "The answer omits consumers that do not reply within 3 s.",
	"QUERY_CONSUME_QUEUE":                  "One request reads at most 10,000 entries and 256 MiB.",
	"RESUME_CHECK_HALF_MESSAGE": "The master checks a transaction in `TRANS_CHECK_MAX_TIME_TOPIC` again. The " +
		"request fails if the transaction has ended.",
	"SEND_REPLY_MESSAGE": "The reply goes to the producer of the request, and is then stored. A producer in " +
		"Java 5.3.3 must use the form with a callback, because the blocking form stops waiting once the request is " +
		"sent.",
	"UPDATE_AND_CREATE_STATIC_TOPIC": "Always refused, because there are no static topics.",
	"POP_MESSAGE": "A pop gets up to 1,024 messages or 4 MiB, not 32 messages, and waits for up to a minute. " +
		"Once it has one message, its filter searches for at most 5 s. Messages that wait for a retry count for " +
		"`--max-unacked`. At that limit, the group gets no later messages of the queue.",
}

// listRequests returns requestTypes as a table in Markdown, sorted by code.
func listRequests() string {
	var table strings.Builder
	table.WriteString("\n| code | request | needs | notes |\n| --- | --- | --- | --- |\n")
	for _, code := range slices.Sorted(maps.Keys(requestsByCode)) {
		row := requestsByCode[code]
		var needs []string
		for _, rule := range row.needs {
			needs = append(needs, rule.text)
		}
		fmt.Fprintf(&table, "| %d | `%s` | %s | %s |\n",
			code, row.name, strings.Join(needs, "; "), requestNotes[row.name])
	}
	return table.String() + "\n"
}
