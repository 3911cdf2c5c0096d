package broker_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
)

// batchMember encodes a message of a batch, without a body.
func batchMember(props ...string) string { return brokertest.BatchMember("", 0, props...) }

func TestMessagesOfBatchKeepTheirOwnProperties(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	for topic, row := range map[string]struct {
		body         string
		common, want []string
	}{
		"AutoBatch": {
			batchMember("KEYS", "a", "TAGS", "t") + batchMember("KEYS", "b c", "TAGS", "t") + batchMember("TAGS", "t"),
			[]string{"KEYS", "a b c", "TAGS", "t"}, []string{"a/t", "b c/t", "/t"},
		},
		"AsyncAutoBatch": {batchMember("KEYS", "a"), []string{"KEYS", ""}, []string{"a/"}},
		"Inherited": {
			batchMember() + batchMember("TAGS", "own"),
			[]string{"KEYS", "k", "TAGS", "t"}, []string{"k/t", "k/own"},
		},
		"DeadLetters": {batchMember("DELAY", "-1", "TRAN_MSG", "false"), nil, []string{"/"}},
	} {
		wantCode(t, c.do(brokertest.SendBatch(topic, 0, row.body, "i", properties(row.common...))), remoting.Success)
		var got []string
		for v, err := range b.Store().Messages(t.Context(), topic, 0, 0) {
			must(t, err)
			got = append(got, fmt.Sprintf("%s/%s", v.Property("KEYS"), v.Property("TAGS")))
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("%s: the keys and tags are %q, want %q", topic, got, row.want)
		}
	}
}
