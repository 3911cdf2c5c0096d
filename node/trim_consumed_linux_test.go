package node_test

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func TestConsumerFreesAFullDiskByTrimConsumed(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const queues = 200
	m, disk := newMember(t, "a", trimsConsumed), disktest.Tmpfs.New(t, 16)
	m.dir = filepath.Join(disk, "store")
	m.open()
	stored := 0
	add := func() error {
		one := &message.Message{Topic: topic, QueueID: int32(stored % queues), Body: make([]byte, 1000)}
		_, err := m.Append(t.Context(), one)
		if err == nil {
			stored++
		}
		return err
	}
	for stored < 4000 {
		storetest.Must(t, add())
	}
	for range 2 { // a refusal and a checkpoint can free some space
		storetest.Must(t, errors.Join(m.Store().Dispatch(t.Context()), m.Store().Checkpoint(t.Context())))
		disktest.Fill(t, disk)
		err := add()
		for err == nil {
			err = add()
		}
		if !errors.Is(err, warmlog.ErrNoSpace) {
			t.Fatal(err)
		}
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	left := stored
	err := m.Consume(ctx, node.ConsumeOptions{Topic: topic, Group: group}, func(records []message.View) error {
		if left -= len(records); left == 0 {
			stop()
		}
		_, err := m.Store().Retain(t.Context())
		return err
	})
	if !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	end, err := m.Store().QueueEnd(t.Context(), topic, 0)
	storetest.Must(t, err)
	m.retainsFrom(end)

	killed := newMember(t, "a")
	killed.dir = storetest.CopyRunning(t, m.dir)
	killed.open().hasOffset(end)
	waitfor.Success(t, "an append", add)
}
