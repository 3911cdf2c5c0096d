package node_test

import (
	"reflect"
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func TestHeadersReachTheSlaveAndTheArchive(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		headers := []message.Header{{Name: "KEYS", Value: []byte{0, 1, 2, 0xff}}, {Name: "KEYS"}}
		p := &archivedPair{t: t}
		p.master, p.slave = openPair(t, archiving(t.TempDir()))
		_, err := p.master.Append(t.Context(), &message.Message{Topic: "marked", Headers: headers})
		storetest.Must(t, err)
		expectAt := func(m *member) {
			t.Helper()
			var b getmessage.Batch
			defer b.Release()
			_, err := m.Pull(t.Context(), node.PullRequest{Topic: "marked", Stay: true, Wait: forever}, &b)
			storetest.Must(t, err)
			if len(b.Records()) != 1 || !reflect.DeepEqual(b.Records()[0].CloneHeaders(), headers) {
				t.Errorf("%d records, or other headers", len(b.Records()))
			}
		}
		p.slave.follows(p.master)
		expectAt(p.slave)
		p.master.spread(1, filled)
		expectAt(p.settle().master)
	})
}
