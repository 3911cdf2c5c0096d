package main

import (
	"context"
	"errors"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// These are the stream of the bucket, and the beginning of the subject of each key, as ADR-8 of NATS defines them.
const (
	jetBucketStream = "KV_" + topic
	jetKeyPrefix    = "$KV." + topic + "."
)

// jetTable is a bucket at a server that syncs each change before it confirms it.
//
// The bucket's Put and Update call Publish. jetTable sends the same messages by PublishAsync, which is faster when many
// goroutines call it.
type jetTable struct {
	*jetReplica
	bucket  jetstream.KeyValue
	manager nats.JetStreamManager // of the older API, in which the caller chooses the kind of a get
}

func openJetTable(ctx context.Context, p replicaPlace) (valueTable, error) {
	t := jetTable{jetReplica: &jetReplica{jetCluster: jetCluster{ctx: ctx, syncs: true}}}
	err := t.joinWith(p, jetBucketStream, func(ctx context.Context) error {
		config := jetstream.KeyValueConfig{Bucket: topic, Storage: jetstream.FileStorage, Replicas: replicas}
		_, err := t.publisher.CreateKeyValue(ctx, config)
		return err
	})
	if err != nil {
		return nil, err
	}
	if t.manager, err = t.conns[0].JetStream(); err != nil {
		return nil, err
	}
	err = retry(ctx, func() (err error) {
		limited, cancel := context.WithTimeout(ctx, jetRequestLimit)
		defer cancel()
		t.bucket, err = t.publisher.KeyValue(limited, topic)
		return err
	})
	return t, err
}

func (t jetTable) set(_ context.Context, key string, value []byte) error {
	_, err := t.publish(key, value)
	return err
}

func (t jetTable) setIf(_ context.Context, key string, value []byte, expected int64) (int64, error) {
	return t.publish(key, value, jetstream.WithExpectLastSequencePerSubject(uint64(expected)))
}

func (t jetTable) publish(key string, value []byte, options ...jetstream.PublishOpt) (version int64, err error) {
	future, err := t.publisher.PublishAsync(jetKeyPrefix+key, value, options...)
	if err != nil {
		return 0, err
	}
	return t.awaitSequence(future)
}

// get makes a direct get, which the server passes to a random replica.
func (t jetTable) get(ctx context.Context, key string) (value []byte, version int64, err error) {
	entry, err := t.bucket.Get(ctx, key)
	if err != nil {
		return nil, 0, err
	}
	return entry.Value(), int64(entry.Revision()), nil
}

// getFromLeader stays within the process of the leader, but its answer is encoded as JSON.
func (t jetTable) getFromLeader(_ context.Context, key string) (value []byte, version int64, err error) {
	m, err := t.manager.GetLastMsg(jetBucketStream, jetKeyPrefix+key)
	if err != nil {
		return nil, 0, err
	}
	return m.Data, int64(m.Sequence), nil
}

func (t jetTable) changes(context.Context) (int, error) {
	info, err := t.servers[0].Jsz(&server.JSzOptions{Accounts: true, Streams: true})
	if err != nil {
		return 0, err
	}
	for _, account := range info.AccountDetails {
		for _, stream := range account.Streams {
			if stream.Name == jetBucketStream {
				return int(stream.State.LastSeq), nil
			}
		}
	}
	return 0, errors.New("the server does not have the bucket")
}
