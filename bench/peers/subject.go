package main

import (
	"context"
	"errors"
)

// A store is an open log whose records are numbered from 0.
type store interface {
	// append adds the records as one batch. The caller may reuse them afterwards.
	append(records [][]byte) error
	// reader returns the read function for one goroutine.
	reader() readFunc
	Close() error
}

// A readFunc calls visit for n consecutive records. A record is valid until visit returns.
type readFunc func(first, n int, visit func([]byte)) error

// usage describes the work, so that each subject can choose its best settings.
type usage struct {
	size     int  // bytes of a record
	stored   int  // records in the store when it is opened
	capacity int  // records that the work appends or reads at most
	batched  bool // appends have many records
	durable  bool // appends must survive a power cut
	cold     bool // the files are not resident
	preload  bool // opening is timed with the reads, and may load the log
}

// A subject is one column of the table.
type subject struct {
	name string
	open func(dir string, u usage) (store, error)
	// openCluster and openReplica are nil for a subject without replication.
	openCluster func(ctx context.Context, p clusterPlace) (cluster, error)
	openReplica func(ctx context.Context, p replicaPlace) (replica, error)
	// openLog is the only function of the subjects in the durable comparison.
	openLog func(ctx context.Context, p clusterPlace) (replicatedLog, error)
	// openService and openTable are the only functions of the subjects of -service. openTable can be nil.
	openService func(ctx context.Context, p replicaPlace) (service, error)
	openTable   func(ctx context.Context, p replicaPlace) (valueTable, error)

	groupCommit bool // append may be called concurrently, and the calls share syncs
	alwaysSyncs bool
	inOrderOnly bool
}

const (
	ownName   = "warmlog"
	floorName = "floor"
)

var subjects = []subject{
	{
		name: ownName, open: openWarmlog, groupCommit: true,
		openCluster: openWarmlogCluster, openReplica: openWarmlogReplica,
	},
	{name: "tidwall/wal", open: openTidwall},
	{name: "bbolt", open: openBolt},
	{name: "pebble", open: openPebble, groupCommit: true},
	{name: "raft-wal", open: openRaftWAL, alwaysSyncs: true},
	{name: "wlog", open: openWlog, inOrderOnly: true},
	{name: "JetStream", open: openJetStream, openCluster: openJetCluster, openReplica: openJetReplica},
	{name: floorName, open: openFloor},
}

// with opens the store in dir, calls f, and closes the store.
func (s subject) with(dir string, u usage, f func(store) error) error {
	st, err := s.open(dir, u)
	if err != nil {
		return err
	}
	return errors.Join(f(st), st.Close())
}
