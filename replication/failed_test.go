package replication_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// A slave whose log has failed reports that to its master, and does not count any more. It still serves
// consumers, and follows again after its store was reopened.
func TestFailedLogEndsConnection(t *testing.T) {
	t.Parallel()
	for _, protocol := range []replication.Protocol{replication.Warmlog, replication.RocketMQ} {
		t.Run(protocol.String(), inBubble(func(t *testing.T) {
			master := start(t, t.TempDir(), masterOptions(replication.Options{DeadAfter: dead}))
			awaitReady(t, master)
			o := slaveOf(master, "slave")
			o.Protocol, o.DeadAfter = protocol, dead
			slave := start(t, t.TempDir(), o)
			follows := func(s replication.Status) bool {
				return len(s.Slaves) == 1 && s.Slaves[0].Connected && s.Slaves[0].Complete
			}
			until(t, master, follows)
			master.fill(0, 30)
			end := parts.Of(master.store).Ends().Written
			master.fill(30, 30)
			caughtUp(t, slave, master)

			index := layout.Store(slave.dir).Index()
			must(t, os.RemoveAll(index))
			must(t, os.WriteFile(index, nil, 0o600)) // Truncate fails at this file
			if err := parts.Of(slave.store).Truncate(context.Background(), end); !errors.Is(err, warmlog.ErrFailed) {
				t.Fatal(err)
			}
			until(t, slave, func(s replication.Status) bool {
				return !s.Master.Connected && strings.Contains(s.State, warmlog.ErrFailed.Error())
			})
			told := func(s replication.Status) bool {
				return protocol == replication.RocketMQ || len(s.Slaves) == 1 && strings.Contains(s.Slaves[0].State, warmlog.ErrFailed.Error())
			}
			until(t, master, func(s replication.Status) bool { return told(s) && !follows(s) })
			pull(t, slave.store, "orders", 0, 0)

			must(t, slave.node.Close())
			if err := slave.store.Close(); !errors.Is(err, warmlog.ErrFailed) {
				t.Error(err)
			}
			slave.node = nil
			must(t, os.Remove(index))
			slave = start(t, slave.dir, o)
			caughtUp(t, slave, master)
			until(t, master, follows)
		}))
	}
}
