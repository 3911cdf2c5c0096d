package broker_test

import (
	"reflect"
	"testing"

	"github.com/warmlog/warmlog/message"
)

func TestRetriesAndDeadLettersKeepHeaders(t *testing.T) {
	b, c := openQuickRetries(t)
	headers := []message.Header{{Name: "RETRY_TOPIC", Value: []byte{0, 1, 2, 0xff}}, {Name: "DELAY"}}
	_, err := b.Store().Append(t.Context(), &message.Message{Topic: "Orders", Body: []byte("x"), Headers: headers})
	must(t, err)
	c.giveBack("G", awaitRecord(t, b, "Orders", 0), 1)
	c.giveBack("G", awaitRecord(t, b, "%RETRY%G", 0), -1)
	if got := awaitRecord(t, b, "%DLQ%G", 0).CloneHeaders(); !reflect.DeepEqual(got, headers) {
		t.Errorf("the dead letter has the headers %q", got)
	}
}
