package main

import (
	"context"
	"errors"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/kv"
)

// warmlogTable is a table at a node of package cluster.
type warmlogTable struct {
	warmlogService
	table *kv.Table
}

func openWarmlogTable(ctx context.Context, p replicaPlace) (valueTable, error) {
	s, err := joinWarmlog(ctx, p)
	if err != nil {
		return nil, err
	}
	table, err := kv.Open(s.node.Store(), topic)
	if err != nil {
		return nil, errors.Join(err, s.stop())
	}
	return warmlogTable{s, table}, nil
}

func (t warmlogTable) set(ctx context.Context, key string, value []byte) error {
	_, err := t.table.Set(ctx, key, value)
	return err
}

func (t warmlogTable) setIf(ctx context.Context, key string, value []byte, expected int64) (int64, error) {
	version, err := t.table.SetIf(ctx, key, value, kv.Version(expected))
	return int64(version), err
}

func (t warmlogTable) get(ctx context.Context, key string) (value []byte, version int64, err error) {
	entry, err := t.table.Get(ctx, key)
	return entry.Value, int64(entry.Version), err
}

// changes counts the records of the table's queue. Retention has no limit here, so none of them is a copy.
func (t warmlogTable) changes(ctx context.Context) (int, error) {
	end, err := t.node.Store().QueueEnd(ctx, consumequeue.TablePrefix+topic, 0)
	return int(end), err
}
