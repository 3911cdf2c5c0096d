package node_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/node"
)

var (
	errDead = &net.OpError{Op: "read", Err: errors.New("connection reset")}
	errDial = fmt.Errorf("post: %w", &net.OpError{Op: "dial", Err: errors.New("connection refused")})
)

func next(address string, reason node.Reason) node.Next {
	return node.Next{Member: node.Member{Address: address}, Reason: reason}
}

// answers contains the suggestion of each live node.
type answers map[string]node.Next

// pullVisits pulls a queue, and checks the addresses that the table tries.
func pullVisits(t *testing.T, table *node.Table, queue int32, live answers, want string) {
	t.Helper()
	var visited []string
	request := node.PullRequest{Group: group, Topic: topic, QueueID: queue}
	_, err := table.PullContext(t.Context(), request, func(_ context.Context, address string) (node.PullResult, error) {
		visited = append(visited, address)
		if suggestion, ok := live[address]; ok {
			return node.PullResult{Next: suggestion}, nil
		}
		return node.PullResult{}, errDead
	})
	if got := strings.Join(visited, " "); got != want || errors.Is(err, errDead) != (len(live) == 0) {
		t.Errorf("the pull has tried %q, want %q; error %v", got, want, err)
	}
}

func TestTableFollowsSuggestionsForEachQueue(t *testing.T) {
	table := node.NewTable("a")
	backlog := answers{"a": next("b", node.Backlog), "b": next("b", node.Backlog)}
	caughtUp := answers{"a": next("a", node.AtMaster), "b": next("a", node.CaughtUp)}
	pullVisits(t, table, 0, backlog, "a")
	pullVisits(t, table, 0, backlog, "b")
	pullVisits(t, table, 1, caughtUp, "a")
	pullVisits(t, table, 0, caughtUp, "b")
	pullVisits(t, table, 0, caughtUp, "a")
}

func TestTableAvoidsADeadMasterAndReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := node.NewTable("a", "b")
		unaware := answers{"b": next("a", node.CaughtUp)}
		pullVisits(t, table, 0, unaware, "a b")
		pullVisits(t, table, 0, unaware, "b")
		pullVisits(t, table, 1, unaware, "b")
		time.Sleep(time.Minute)
		pullVisits(t, table, 0, answers{"b": next("b", node.NoMaster)}, "b")

		back := answers{"a": next("a", node.AtMaster), "b": next("a", node.CaughtUp)}
		pullVisits(t, table, 0, back, "b")
		pullVisits(t, table, 0, back, "a")
	})
}

func TestTableLeavesADeadSlaveAndTriesAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := node.NewTable("a", "b", "c")
		unaware := answers{"a": next("c", node.Backlog)}
		pullVisits(t, table, 0, unaware, "a")
		pullVisits(t, table, 0, unaware, "c a")
		pullVisits(t, table, 0, unaware, "a")
		pullVisits(t, table, 0, nil, "a b c")
		pullVisits(t, table, 0, answers{"c": next("c", node.NoMaster)}, "a b c")
	})
}

func TestTableDoesNotBlameANodeForACancelledOrInvalidPull(t *testing.T) {
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for failure, ctx := range map[error]context.Context{context.Canceled: cancelled, node.ErrInvalid: t.Context()} {
		table := node.NewTable("a", "b")
		calls := 0
		_, err := table.PullContext(ctx, node.PullRequest{}, func(context.Context, string) (node.PullResult, error) {
			calls++
			return node.PullResult{}, failure
		})
		if calls != 1 || !errors.Is(err, failure) {
			t.Errorf("%d calls, error %v", calls, err)
		}
		pullVisits(t, table, 0, answers{"a": next("a", node.AtMaster)}, "a")
	}
}

func slaveOf(address string) error {
	return &node.NotMasterError{Master: node.Member{Address: address}}
}

func TestTableFindsTheMasterAndRepeatsNoAppend(t *testing.T) {
	table := node.NewTable("a", "b")
	for _, step := range []struct {
		results map[string]error
		visits  []string
		fails   bool
	}{
		{map[string]error{}, []string{"a"}, false},
		{map[string]error{"a": slaveOf("c")}, []string{"a", "c"}, false},
		{map[string]error{}, []string{"c"}, false},
		{map[string]error{"c": errDead}, []string{"c"}, true},
		{map[string]error{"a": slaveOf("")}, []string{"a", "b"}, false},
		{map[string]error{"b": node.ErrInvalid}, []string{"b"}, true},
		{map[string]error{"b": &warmlog.ConflictError{}}, []string{"b"}, true},
		{map[string]error{"b": errDial, "c": errDial}, []string{"b", "c", "a"}, false},
		{map[string]error{"a": slaveOf("b")}, []string{"a", "b"}, false},
		{map[string]error{"a": slaveOf("b"), "b": slaveOf("a"), "c": slaveOf("")}, []string{"b", "a", "c"}, true},
	} {
		var visited []string
		err := table.Append(func(address string) error {
			visited = append(visited, address)
			return step.results[address]
		})
		if !slices.Equal(visited, step.visits) || (err != nil) != step.fails {
			t.Errorf("with %v the append has tried %v, want %v; error %v", step.results, visited, step.visits, err)
		}
	}
	pullVisits(t, table, 0, answers{"b": next("b", node.AtMaster)}, "b") // the last master that has accepted one
}

func TestTableIsBounded(t *testing.T) {
	table := node.NewTable("a")
	calls := 0
	err := table.Append(func(string) error {
		calls++
		return slaveOf(fmt.Sprint("node", calls))
	})
	if err == nil || calls > 100 {
		t.Errorf("%d redirections, error %v", calls, err)
	}
	for i := range 1000 {
		_, err := table.PullContext(t.Context(), node.PullRequest{}, func(
			context.Context, string,
		) (node.PullResult, error) {
			return node.PullResult{Next: next(fmt.Sprint("slave", i), node.Backlog)}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	var tried []string
	_, err = table.PullContext(t.Context(), node.PullRequest{}, func(
		_ context.Context, address string,
	) (node.PullResult, error) {
		tried = append(tried, address)
		return node.PullResult{}, errDead
	})
	if err == nil || len(tried) > 100 || !slices.Contains(tried, "a") {
		t.Errorf("the table has tried %v, error %v", tried, err)
	}
	if node.NewTable().Append(func(string) error { return nil }) == nil {
		t.Error("a table without addresses reports success")
	}
}
