package upgrade_test

import (
	"bytes"
	"os/exec"
	"reflect"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// The tool of release 0.5 is a program that copies all properties of its input to a new message.
func TestRelease05ReadsAndCopiesMessagesWithHeaders(t *testing.T) {
	t.Parallel()
	tool := release05.tool(t)
	headers := []message.Header{{Name: "TAGS", Value: []byte{0, 1, 2, 0xff}}, {Name: " ä ", Value: []byte{}}, {}}
	s := storetest.Create(t, t.TempDir(), warmlog.Options{RecordCRC: true})
	_, err := s.Append(t.Context(), &message.Message{Topic: "orders", Body: []byte("one"), Headers: headers})
	storetest.Must(t, err)
	storetest.Must(t, s.Close())

	release05.run(t, "verify", s.Dir())
	appending := exec.CommandContext(t.Context(), tool, "append", "--json", s.Dir())
	appending.Stdin = bytes.NewReader(release05.run(t, "cat", "--body", s.Dir()))
	if out, err := appending.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	count := 0
	for v, err := range storetest.Create(t, s.Dir(), warmlog.Options{}).Messages(t.Context(), "orders", 0, 0) {
		storetest.Must(t, err)
		count++
		if got := v.CloneHeaders(); !reflect.DeepEqual(got, headers) || string(v.Body()) != "one" {
			t.Errorf("message %d has the headers %q and the body %q", v.QueueOffset(), got, v.Body())
		}
	}
	if count != 2 {
		t.Errorf("%d messages, want the original and its copy", count)
	}
}
