package main

import (
	"reflect"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// The server does not export its file store, and a client would add the cost of the protocol to every row.
// The compiler cannot check these signatures: compare them with server/filestore.go after an upgrade.

//go:linkname newFileStore github.com/nats-io/nats-server/v2/server.newFileStore
func newFileStore(server.FileStoreConfig, server.StreamConfig) (unsafe.Pointer, error)

//go:linkname storeMsg github.com/nats-io/nats-server/v2/server.(*fileStore).StoreMsg
func storeMsg(fs unsafe.Pointer, subject string, header, body []byte, ttl int64) (uint64, int64, error)

//go:linkname flushAllPending github.com/nats-io/nats-server/v2/server.(*fileStore).FlushAllPending
func flushAllPending(fs unsafe.Pointer) error

//go:linkname loadMsg github.com/nats-io/nats-server/v2/server.(*fileStore).LoadMsg
func loadMsg(fs unsafe.Pointer, seq uint64, m *server.StoreMsg) (*server.StoreMsg, error)

//go:linkname stopFileStore github.com/nats-io/nats-server/v2/server.(*fileStore).Stop
func stopFileStore(fs unsafe.Pointer) error

type jetStore struct {
	fs       unsafe.Pointer
	buffered bool // a batch is written, and synced if durable, by one flush
}

func openJetStream(dir string, u usage) (store, error) {
	buffered := u.batched || u.durable
	fs, err := newFileStore(
		server.FileStoreConfig{StoreDir: dir, AsyncFlush: buffered, SyncAlways: u.durable, SyncOnFlush: u.durable},
		server.StreamConfig{Name: topic, Subjects: []string{topic}, Storage: server.FileStorage})
	return jetStore{fs, buffered}, err
}

func (s jetStore) append(records [][]byte) error {
	for _, r := range records {
		if _, _, err := storeMsg(s.fs, topic, nil, r, 0); err != nil {
			return err
		}
	}
	if s.buffered {
		return flushAllPending(s.fs)
	}
	return nil
}

func (s jetStore) reader() readFunc {
	m := new(server.StoreMsg)
	body := reflect.ValueOf(m).Elem().FieldByName("msg")
	return func(first, n int, visit func([]byte)) error {
		for i := range n {
			if _, err := loadMsg(s.fs, uint64(first+i+1), m); err != nil {
				return err
			}
			visit(body.Bytes())
		}
		return nil
	}
}

func (s jetStore) Close() error { return stopFileStore(s.fs) }
