package upgrade_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// A master of the last release takes no calls. A slave of that release copies the records of calls like any others.
func TestForwardedCallWaitsForTheUpgradeOfItsMaster(t *testing.T) {
	t.Parallel()
	pair := newMembers(t, 2)
	master, oldSlave := pair[0], pair[1]
	oldSlave.config.Master = master.config.Listen
	master.start(lastRelease)
	oldSlave.start(lastRelease)
	master.AwaitLeading(oldSlave.Process)
	slave, err := embedded.Open(t.Context(), t.TempDir(), embedded.Options{
		Forward: true, ClientAddress: "forwarder", Store: warmlog.Options{SegmentSize: segmentSize},
		Replication: replication.Options{Master: replication.At(master.config.Listen)},
	})
	storetest.Must(t, err)
	defer slave.Close()

	waitfor.State(t, "a certain refusal that names its cause", func() (string, bool) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := slave.Append(ctx, &message.Message{Topic: "orders", Body: []byte("refused")})
		text := fmt.Sprint(err)
		return text, strings.Contains(text, "upgrade") && !errors.Is(err, embedded.ErrUnknownOutcome)
	})
	done := make(chan error, 1)
	slave.PutAsync(t.Context(), warmlog.PutOptions{}, func(_ []warmlog.Appended, err error) { done <- err },
		&message.Message{Topic: "orders", Body: []byte("forwarded")})
	storetest.Must(t, master.Append(nodeproc.Message{Topic: "orders", Body: "own"}))

	master.start(today)
	storetest.Must(t, waitfor.Receive(t, "the callback", done))
	for _, m := range pair {
		m.awaitQueue("orders", 0, 2)
		if read, err := m.Read("orders", 0); strings.Join(read.Bodies, " ") != "own forwarded" {
			t.Errorf("%s has %q: %v", m.config.Listen, read.Bodies, err)
		}
	}
}
