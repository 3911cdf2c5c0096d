package archive_test

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestCopiesOfALogDoNotHarmEachOther(t *testing.T) {
	bubble.Each(t, map[string]int{"idle original": 0, "busy original": 200}, func(t *testing.T, more int) {
		original := newRig(t)
		original.add(200, "a", "b")
		original.settle()
		clone := &rig{t: t, dir: storetest.CopyRunning(t, original.dir), options: original.options}
		clone.open()
		must(t, clone.DeleteTopic(t.Context(), "a"))
		clone.add(100, "b")
		original.add(more, "a")
		time.Sleep(4 * grace)

		clone.await(warmlog.ArchiveForked, true)
		original.await(warmlog.ArchiveForked, true)
		clone.expect("b", pulled{messages: 300})
		original.expect("a", pulled{messages: int64(200 + more)})
		original.expect("b", pulled{messages: 200})

		must(t, clone.Close())
		time.Sleep(grace)
		head := regexp.MustCompile(`published (\S+),`).FindStringSubmatch(original.cause(warmlog.ArchiveForked).Error())
		must(t, os.Remove(head[1]))
		original.await(warmlog.ArchiveForked, false)
		time.Sleep(2 * grace)
		if files, _ := original.bucket.Files(t, "data/"); int64(len(files)) != original.Stats().Archive.Objects {
			t.Errorf("the bucket has %d objects, and the catalogue %d", len(files), original.Stats().Archive.Objects)
		}
		must(t, errors.Join(verify(t, original.bucket)...))
	})
}

func TestOldBackupFindsItsMessagesAfterItsRootWasDeleted(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t)
		r.add(200, "a", "b")
		r.settle()
		backup := r.clone()
		r.add(200, "a", "b", "later")
		must(t, r.Trim(t.Context(), "b", 0, 50))
		r.settle()
		time.Sleep(3 * grace)
		must(t, r.Close())

		backup.open()
		backup.expect("a", pulled{messages: 200})
		backup.add(100, "later", "b", "a")
		backup.settle()
		time.Sleep(3 * grace)
		backup.expect("a", pulled{messages: 300})
		backup.expect("b", pulled{messages: 250, lost: 50})
		backup.expect("later", pulled{messages: 100})
		r.open()
		r.expect("a", pulled{messages: 400})
	})
}

func TestSweepLeavesForeignObjects(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r, other := newRig(t), newRig(t)
		other.add(100, "a")
		other.settle()
		must(t, other.Close())
		r.add(100, "a")
		r.settle()
		must(t, other.bucket.Put(t.Context(), "data/notes.txt", []byte("keep")))
		files, _ := other.bucket.Files(t, "")
		for _, path := range files {
			data, err := os.ReadFile(path)
			must(t, err)
			must(t, r.bucket.Put(t.Context(), strings.TrimPrefix(path, other.bucket.Dir+"/"), data))
		}
		must(t, r.DeleteTopic(t.Context(), "a"))
		time.Sleep(3 * grace)
		_, foreign := other.bucket.Files(t, "data/")
		if _, left := r.bucket.Files(t, "data/"); left != foreign {
			t.Errorf("%d bytes are left, want the %d of the other log", left, foreign)
		}
		must(t, errors.Join(verify(t, r.bucket)...))
	})
}

func TestStoreThatStartsOverForgetsItsTrims(t *testing.T) {
	r := newRig(t, func(o *warmlog.Options) { o.Role = getmessage.Slave })
	table, queue := parts.Of(r.Store).Queues.Sources(), consumequeue.Named{Topic: "orders"}
	table.Advance(sources.Report{At: 9 * segment, Firsts: map[consumequeue.Named]int64{queue: 13}})
	before := table.Trimmed(queue)
	must(t, parts.Of(r).StartOver(t.Context()))
	if after := table.Trimmed(queue); before != 13 || after != 0 {
		t.Errorf("the queue is trimmed below %d, and then below %d", before, after)
	}
}
