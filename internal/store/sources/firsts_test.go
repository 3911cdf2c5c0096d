package sources

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

func TestReportKeepsAnyNameOfATopic(t *testing.T) {
	want := Report{At: 7, Firsts: map[consumequeue.Named]int64{
		{Topic: "orders"}: 1, {Topic: "orders", ID: 9}: 2, {Topic: "caf\xe9"}: 3,
	}}
	var got Report
	text, err := json.Marshal(want)
	if err == nil {
		err = json.Unmarshal(text, &got)
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s has become %+v: %v", text, got, err)
	}
}

func TestInvalidReportsAreRefused(t *testing.T) {
	for _, text := range []string{
		`{"topics":[{"topic":"YQ==","firsts":{"0":-1}}]}`, `{"topics":[{"topic":"YQ==","firsts":{"-1":1}}]}`,
		`{"topics":[{"firsts":{"0":1}}]}`, `[]`,
	} {
		if err := json.Unmarshal([]byte(text), new(Report)); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
