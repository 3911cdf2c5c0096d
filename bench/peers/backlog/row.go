package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	defaultRows = "1/10:4096,10/10:4096,1/20:1024"

	queues = 2 // of each topic

	maxTopics = 40 // the volume is in memory, and the fill grows with the topics
	minBody   = 64
	maxBody   = 512 << 10 // Kafka and JetStream refuse messages of 1 MiB
)

// shape describes the messages of a log. All topics get the same traffic.
type shape struct {
	topics int
	body   int // bytes
}

func (s shape) String() string { return fmt.Sprintf("%d topics of %s", s.topics, s.bodySize()) }

func (s shape) bodySize() string {
	if s.body%1024 == 0 {
		return fmt.Sprintf("%d KiB", s.body/1024)
	}
	return fmt.Sprintf("%d B", s.body)
}

// row is one measurement: a group returns to some topics of a log. Without such topics there is no backlog.
type row struct {
	shape   shape
	lagging int
}

func (r row) String() string { return fmt.Sprintf("%d/%d:%d", r.lagging, r.shape.topics, r.shape.body) }

// MarshalText implements [encoding.TextMarshaler] with the notation of -rows.
func (r row) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

var rowNotation = regexp.MustCompile(`^(\d{1,9})/(\d{1,9}):(\d{1,9})$`)

// UnmarshalText implements [encoding.TextUnmarshaler].
func (r *row) UnmarshalText(text []byte) error {
	found := rowNotation.FindStringSubmatch(string(text))
	if found == nil {
		return fmt.Errorf("row %q is not LAGGING/TOPICS:BODY, such as 1/10:4096", text)
	}
	for i, field := range []*int{&r.lagging, &r.shape.topics, &r.shape.body} {
		*field, _ = strconv.Atoi(found[i+1]) // the pattern admits only small numbers
	}
	switch {
	case r.shape.topics < 1 || r.shape.topics > maxTopics:
		return fmt.Errorf("row %q: TOPICS must be between 1 and %d", text, maxTopics)
	case r.lagging > r.shape.topics:
		return fmt.Errorf("row %q: LAGGING must not exceed TOPICS", text)
	case r.shape.body < minBody || r.shape.body > maxBody:
		return fmt.Errorf("row %q: BODY must be between %d and %d bytes", text, minBody, maxBody)
	}
	return nil
}

// title names the row in the table and the chart.
func (r row) title() string {
	topics := fmt.Sprintf("%d of %d topics", r.lagging, r.shape.topics)
	if r.lagging == r.shape.topics {
		topics = fmt.Sprintf("all %d topics", r.lagging)
	}
	return topics + ", " + r.shape.bodySize()
}

// idle returns the row with the same log, and without a backlog.
func (r row) idle() row { return row{shape: r.shape} }

// groupOfRow returns the name of the consumer group that reads in the row with an index. Each row has its own.
func groupOfRow(index int) string { return fmt.Sprint("stopped-", index+1) }

// topicNames returns the names of the first n topics.
func topicNames(n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprint("topic-", i)
	}
	return names
}

// compareRows orders rows by their log, and those of one log by the number of lagging topics.
func compareRows(a, b row) int {
	return cmp.Or(a.shape.topics-b.shape.topics, a.shape.body-b.shape.body, a.lagging-b.lagging)
}

// parseRows returns the rows of a list in the order of their measurement, and adds an idle row for each log.
//
// The group with the fewest topics reads first. So it finds the broker as the fill has left it, and no other backlog
// has passed through the page cache.
func parseRows(list string) ([]row, error) {
	var rows []row
	for text := range strings.SplitSeq(list, ",") {
		var r row
		if err := r.UnmarshalText([]byte(text)); err != nil {
			return nil, err
		}
		rows = append(rows, r, r.idle())
	}
	slices.SortFunc(rows, compareRows)
	return slices.Compact(rows), nil
}

// byFill divides sorted rows into those that share a log.
func byFill(rows []row) (fills [][]row) {
	for i, r := range rows {
		if i == 0 || r.shape != rows[i-1].shape {
			fills = append(fills, nil)
		}
		fills[len(fills)-1] = append(fills[len(fills)-1], r)
	}
	return fills
}
