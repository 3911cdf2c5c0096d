package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/settings"
	"github.com/warmlog/warmlog/broker/internal/traffic"
	"github.com/warmlog/warmlog/internal/node/lifecycle"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
)

var orders = settings.Key{Table: settings.Topics, Name: "Orders"}

// recorder is a cluster whose changes go through the log.
type recorder struct {
	*Cluster
	close func()
}

// startRecorder is like start. The master is ready.
func startRecorder(
	t *testing.T, id int64, master *recorder, purge func(context.Context, settings.Key) error,
) *recorder {
	dir := t.TempDir()
	r := &recorder{}
	tables := metadata.New(metadata.Options{
		Dir: dir, MaxBytes: 1 << 20,
		Changed:    func() { r.TopicsChanged() },
		OwnsDelays: func() bool { return r.OwnsDelays() },
	})
	storetest.Must(t, tables.Load())
	r.Cluster = New(Options{
		Name: "a", ID: id, Address: "127.0.0.1:10911", Logger: slog.New(slog.DiscardHandler),
		Tables: tables, Consumers: clients.NewConsumers(1 << 20), Locks: clients.NewLocks(1 << 20),
		Traffic:         traffic.New(),
		ExpectsReplicas: true, Purge: purge,
	})
	options := lifecycle.Options{ClientAddress: r.o.Address, Received: r.Receive}
	options.Store.SegmentSize = 1 << 20
	options.Replication = replication.Options{Name: router.BrokerName(id), Listen: "127.0.0.1:0"}
	if master != nil {
		options.Replication.Master = replication.At(master.replication.Address().String())
	}
	n, err := lifecycle.Open(t.Context(), dir, options)
	storetest.Must(t, err)
	r.Start(n)
	r.close = sync.OnceFunc(func() {
		r.Close()
		storetest.Must(t, n.Close())
	})
	t.Cleanup(r.close)
	if master == nil {
		waitfor.Call(t, "a ready master", n.Ready)
	}
	return r
}

func (r *recorder) setQueues(t *testing.T, n int32) {
	t.Helper()
	storetest.Must(t, r.settings.Change(t.Context(), orders, func(tables *metadata.Tables) error {
		return tables.SetTopic(orders.Name, progress.Topic{ReadQueues: n, WriteQueues: n, FilterType: "SINGLE_TAG"})
	}))
}

func (r *recorder) queues() int32 {
	topic, _ := r.o.Tables.Topic(orders.Name)
	return topic.WriteQueues
}

func TestNextMasterCompletesADeletion(t *testing.T) {
	errDied := errors.New("the master dies between the steps")
	var purged atomic.Int32
	master := startRecorder(t, 0, nil, func(context.Context, settings.Key) error { return errDied })
	slave := startRecorder(t, 1, master, func(_ context.Context, key settings.Key) error {
		if key == orders {
			purged.Add(1)
		}
		return nil
	})
	master.setQueues(t, 3)
	if err := master.settings.Delete(t.Context(), orders, true); !errors.Is(err, errDied) {
		t.Fatalf("the deletion returns %v", err)
	}
	waitfor.True(t, "the deletion at the slave", func() bool { return slave.settings.IsDeleting(orders.Name) })
	master.close()
	storetest.Must(t, slave.Promote(t.Context(), true))
	if purged.Load() != 0 || !slave.settings.IsDeleting(orders.Name) {
		t.Fatal("a slave has completed the deletion")
	}

	term, stop := context.WithCancel(t.Context())
	var leading sync.WaitGroup
	leading.Go(func() { slave.settings.Lead(term) })
	defer leading.Wait()
	defer stop()
	waitfor.True(t, "the end of the deletion", func() bool { return !slave.settings.IsDeleting(orders.Name) })
	if purged.Load() != 1 || slave.queues() != 0 {
		t.Errorf("the topic was purged %d times, and has %d queues", purged.Load(), slave.queues())
	}
}

// Slaves keep the last document of a former master, and pass it on. Its clock was a day ahead.
func TestDocumentOfAnAbandonedEpochIsIgnored(t *testing.T) {
	master := startRecorder(t, 0, nil, nil)
	slave := startRecorder(t, 1, master, nil)
	master.o.Tables.EditTopics(func(c *progress.Configs[progress.Topic]) bool {
		c.Set(orders.Name, nil)
		c.Stamps[orders.Name] = time.Now().Add(24 * time.Hour).UnixMilli()
		return true
	})
	master.setQueues(t, 3)
	waitfor.Equal(t, "the queues at the slave", 3, slave.queues)
	storetest.Must(t, slave.replication.Follow(t.Context(), replication.At("")))
	waitfor.True(t, "the end of the connection", func() bool { return !slave.router.Follows() })
	master.setQueues(t, 9)
	abandoned := replication.Document{Name: metadata.TopicsTable, Data: master.settings.Document(settings.Topics)}
	master.close()

	slave.Receive(abandoned) // ahead of its record
	storetest.Must(t, slave.Promote(t.Context(), true))
	slave.Receive(abandoned)
	slave.settings.CatchUp(t.Context())
	if got := slave.queues(); got != 3 {
		t.Errorf("the topic has %d queues", got)
	}

	late := startRecorder(t, 2, slave, nil)
	slave.setQueues(t, 5) // by a clock that is behind the stamps
	waitfor.Equal(t, "the queues at another slave", 5, late.queues)
}
