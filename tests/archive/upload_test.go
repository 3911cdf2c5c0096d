package archive_test

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// An upload that lags reads the log from the disk, and takes that bandwidth from appends and replays.
func TestUploadReadsTheLogOnce(t *testing.T) {
	const objects, objectSize, largeBody = 8, 2 << 20, 4000
	r := newRig(t, func(o *warmlog.Options) {
		o.SegmentSize, o.QueueFileSize, o.ReadAheadBytes = 16*objectSize, 0, 32*objectSize
		o.Retention, o.Archive = warmlog.Retention{}, warmlog.Archive{}
	})
	var logBytes int64
	for i := int64(0); logBytes < objects*objectSize; i++ {
		at, err := r.Append(t.Context(), storetest.Message("t", 0, i, largeBody))
		must(t, err)
		logBytes += int64(at.Size)
	}
	must(t, r.Close())

	r.options.Archive.Bucket = r.bucket
	cost := storetest.Cost(t, func() {
		r.open()
		waitfor.Call(t, "the upload", r.FlushArchive)
	})
	if paths, _ := r.bucket.Files(t, "data/"); len(paths) < objects {
		t.Fatalf("the log is in %d objects, want at least %d", len(paths), objects)
	}
	if cost.Bytes > logBytes*3/2 { // the store reads other files, too
		t.Errorf("the upload of %d bytes has read %d", logBytes, cost.Bytes)
	}
}

// A store of a node uploads only within its own epoch, which a plain Open does not begin.
func TestFlushFailsInAReplicatedStoreWithoutItsReplication(t *testing.T) {
	r := newRig(t)
	n, err := replication.Start(r.Store, replication.Options{})
	must(t, err)
	waitfor.Call(t, "the role", n.Ready)
	r.add(1, "t")
	must(t, n.Close())
	r.reopen()
	flushed := make(chan error, 1)
	go func() { flushed <- r.FlushArchive(t.Context()) }()
	if err := waitfor.Receive(t, "the result of FlushArchive", flushed); !errors.Is(err, warmlog.ErrRole) {
		t.Errorf("FlushArchive returned %v", err)
	}
}
