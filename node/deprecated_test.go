package node_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func TestDeprecatedAppendAllAppendsABatch(t *testing.T) {
	t.Parallel()
	n, err := node.Open(t.Context(), t.TempDir(), node.Options{})
	storetest.Must(t, err)
	placed, err := n.AppendAll(t.Context(), []*message.Message{{Topic: topic}, {Topic: topic}})
	if err != nil || len(placed) != 2 || placed[1].QueueOffset != 1 {
		t.Errorf("%+v, %v", placed, err)
	}
	storetest.Must(t, n.Close())
}

func TestDeprecatedPullOfATableTriesTheNextNode(t *testing.T) {
	table := node.NewTable("a", "b")
	result, err := table.Pull(t.Context(), node.PullRequest{}, func(at string) (node.PullResult, error) {
		if at == "a" {
			return node.PullResult{}, errDead
		}
		return node.PullResult{NextOffset: 7}, nil
	})
	if err != nil || result.NextOffset != 7 {
		t.Errorf("%+v, %v", result, err)
	}
}
