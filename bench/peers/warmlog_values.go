package main

import (
	"context"
	"errors"

	"github.com/warmlog/warmlog/kv"
)

// warmlogTable is a table at a node of package cluster.
type warmlogTable struct {
	warmlogService
	table *kv.Table
	// counted is the number of sets up to the version after.
	counted int
	after   kv.Version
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
	return &warmlogTable{warmlogService: s, table: table}, nil
}

func (t *warmlogTable) set(ctx context.Context, key string, value []byte) error {
	_, err := t.table.Set(ctx, key, value)
	return err
}

func (t *warmlogTable) setIf(ctx context.Context, key string, value []byte, expected int64) (int64, error) {
	version, err := t.table.SetIf(ctx, key, value, kv.Version(expected))
	return int64(version), err
}

func (t *warmlogTable) get(ctx context.Context, key string) (value []byte, version int64, err error) {
	entry, err := t.table.Get(ctx, key)
	return entry.Value, int64(entry.Version), err
}

// changes continues a watch, because the queue of the table also has copies. The first watch begins with the present
// values, and none of those has been replaced by then.
func (t *warmlogTable) changes(ctx context.Context) (int, error) {
	for event, err := range t.table.Watch(ctx, "", t.after) {
		if err != nil {
			return 0, err
		}
		if t.after = event.Version; event.Kind == kv.CaughtUp {
			break
		}
		t.counted++
	}
	return t.counted, nil
}
