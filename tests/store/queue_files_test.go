package store_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The log began late, so that a queue begins within its first file. The process was killed after creating the
// file and before filling its head. The next Open fills it, because a RocketMQ broker truncates a queue at
// zeros.
func TestHeadOfALateQueueIsFilledAfterAKill(t *testing.T) {
	ctx := context.Background()
	leader := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	storetest.Append(t, leader, "orders", 0, 0, 300)
	for _, segment := range []int64{1, 3} { // in its first file, or in a later one
		part := make([]byte, replicaSegment)
		n, err := parts.Of(leader).ReadRaw(segment*replicaSegment, part)
		must(t, err)
		for name, size := range map[string]int64{"no size": 0, "zeros": 2000} {
			for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
				for _, filled := range []int64{0, 7} { // entries
					t.Run(fmt.Sprintf("segment %d, %s, durability %d, %d filled", segment, name, d, filled), func(t *testing.T) {
						t.Parallel()
						dir, o := t.TempDir(), replicaOptions(d, getmessage.Slave)
						s := storetest.Create(t, dir, o)
						must(t, parts.Of(s).AppendRaw(ctx, segment*replicaSegment, part[:n]))
						replicate(t, s, leader, parts.Of(leader).Ends().Written)
						low, high, err := s.QueueBounds(ctx, "orders", 0)
						must(t, err)
						killed := storetest.CopyRunning(t, dir)
						must(t, s.Close())
						first := low - low%100
						file := filepath.Join(layout.Store(killed).ConsumeQueue(), "orders", "0", layout.FileName(first*consumequeue.EntrySize))
						must(t, os.MkdirAll(filepath.Dir(file), 0o755))
						must(t, os.WriteFile(file, make([]byte, size), 0o644))
						if size > 0 {
							for i := range filled {
								storetest.WriteAt(t, file, i*consumequeue.EntrySize, consumequeue.Filler.AppendTo(nil))
							}
						}

						for range 2 {
							s = storetest.Create(t, killed, o)
							if got := storetest.Drain(t, s, "orders", 0, low); int64(len(got.Offsets)) != high-low || len(got.Corrupt) > 0 {
								t.Errorf("%d messages of %d, corrupt %v", len(got.Offsets), high-low, got.Corrupt)
							}
							must(t, s.Close())
							for off := first; off < low; off++ {
								if e := consumequeue.Decode(storetest.ReadAt(t, file, (off-first)*consumequeue.EntrySize, consumequeue.EntrySize)); e != consumequeue.Filler {
									t.Fatalf("the queue begins with %d; its file has %+v for %d", low, e, off)
								}
							}
							if _, corruption := storetest.Verify(t, killed); len(corruption) > 0 {
								t.Error(corruption)
							}
						}
					})
				}
			}
		}
	}
}

// The newest message of a queue is corrupt, and consumers reach it. Checkpoints write the entries of later
// messages once, and do not keep them in memory.
func TestCheckpointsBehindACorruptMessage(t *testing.T) {
	ctx := context.Background()
	for name, at := range map[string]int64{"size": 2, "magic": 5, "queue offset": 27, "body": 100} {
		for _, saved := range []bool{false, true} { // before the message becomes corrupt
			t.Run(fmt.Sprintf("%s, checkpoint %v", name, saved), func(t *testing.T) {
				dir := t.TempDir()
				s := storetest.Create(t, dir, warmlog.Options{SegmentSize: 1 << 20})
				storetest.Append(t, s, "orders", 0, 0, 9)
				last, err := s.Append(ctx, storetest.Message("orders", 0, 9, 200))
				must(t, err)
				must(t, s.Dispatch(ctx))
				if saved {
					must(t, s.Checkpoint(ctx))
				}
				storetest.Flip(t, filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(0)), last.PhysicalOffset+at, 3)
				for next := int64(10); next < 300; {
					var b getmessage.Batch
					must(t, s.Get(ctx, &getmessage.Request{Topic: "orders", Offset: 9}, &b))
					b.Release()
					_, _ = storetest.Messages(t, s, "orders", 0)
					next = storetest.Append(t, s, "orders", 0, next, 30)
					must(t, s.Checkpoint(ctx))
					// The changed entry stays, because no checkpoint writes it again.
					file := filepath.Join(layout.Store(dir).ConsumeQueue(), "orders", "0", layout.FileName((next-1)/100*2000))
					place := (next - 1) % 100 * consumequeue.EntrySize
					entry, changed := storetest.ReadAt(t, file, place, consumequeue.EntrySize), storetest.Body("", 0, 0, consumequeue.EntrySize)
					if e := consumequeue.Decode(entry); !e.Real() {
						t.Fatalf("the checkpoint has not written message %d: %+v", next-1, e)
					}
					storetest.WriteAt(t, file, place, changed)
					next = storetest.Append(t, s, "orders", 0, next, 1)
					must(t, s.Checkpoint(ctx))
					if now := storetest.ReadAt(t, file, place, consumequeue.EntrySize); !bytes.Equal(now, changed) {
						t.Errorf("message %d is written again", next-2)
					}
					storetest.WriteAt(t, file, place, entry)
				}
				must(t, s.Close())
			})
		}
	}
}

// A corrupt entry can point into a deleted segment. Its message is still in the log, and must not count as expired.
func TestEntryThatPointsBelowTheLogIsRebuilt(t *testing.T) {
	ctx, dir := context.Background(), t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 1 << 17}})
	end := storetest.Append(t, s, "orders", 0, 0, 1000)
	_, err := s.Retain(ctx)
	must(t, err)
	must(t, s.Close())
	file := filepath.Join(consumequeue.Dir(layout.Store(dir).ConsumeQueue(), "orders", 0), layout.FileName(900*consumequeue.EntrySize))
	storetest.WriteAt(t, file, 50*consumequeue.EntrySize, make([]byte, 8))
	s = storetest.Create(t, dir, warmlog.Options{})
	var b getmessage.Batch
	defer b.Release()
	for off := int64(940); off < end; off = b.NextOffset {
		must(t, s.Pull(ctx, &getmessage.Request{Topic: "orders", Offset: off}, &b))
		if n := int64(len(b.Records())); n != b.NextOffset-off {
			t.Fatalf("%d messages from %d to %d", n, off, b.NextOffset)
		}
	}
}
