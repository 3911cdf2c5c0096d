package cluster

import (
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/broker/nameservice"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// lockedLog is a log that a test may read at any time.
type lockedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *lockedLog) since(length int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()[length:]
}

// The former master has another id at the name server than among the nodes.
func TestFormerMasterIsNotTakenForRocketMQ(t *testing.T) {
	names := nameservice.NewServer(remoting.Options{})
	l := testport.Listen(t)
	var serving sync.WaitGroup
	serving.Go(func() { _ = names.Serve(l) }) // until Close
	t.Cleanup(func() {
		names.Close()
		serving.Wait()
	})
	var log lockedLog
	registered := func(o *Options) {
		o.NameServers, o.Logger = []string{l.Addr().String()}, slog.New(slog.NewTextHandler(&log, nil))
		o.Address = testport.Address(t) // nothing listens there, so a query for progress fails
	}
	first := start(t, 0, nil, registered)
	second := start(t, 7, first, registered)
	waitfor.True(t, "the Info of the master", func() bool { return len(second.router.Known()) == 1 })
	storetest.Must(t, second.Promote(t.Context(), false))
	waitfor.True(t, "the registration of the former master as a slave", func() bool {
		brokers, _ := second.names.Brokers(t.Context(), "a") // empty after an error
		return brokers[7] == first.o.Address
	})

	before := len(log.since(0))
	second.CollectOffsets(t.Context())
	if lines := log.since(before); strings.Contains(lines, "may be missing") {
		t.Error(lines)
	}
}
