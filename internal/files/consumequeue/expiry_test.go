package consumequeue_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

const fileEntries, allEntries = 8, 24

// threeFiles returns a queue whose entries fill three files, and the paths of these.
func threeFiles(t *testing.T) (*consumequeue.Queue, *commitLog, []string) {
	log, dir := &commitLog{}, t.TempDir()
	q, _ := newQueue(dir, log, fileEntries)
	t.Cleanup(q.Close)
	put(t, q, log, allEntries, 100)
	flush(t, q, log)
	paths, err := filepath.Glob(filepath.Join(consumequeue.Dir(dir, "T", 0), "*"))
	storetest.Must(t, err)
	return q, log, paths
}

// reopened returns the queue of a file with the bounds of a checkpoint.
func reopened(t *testing.T, path string, log *commitLog, saved consumequeue.Bounds) *consumequeue.Queue {
	q, _ := newQueue(filepath.Join(path, "..", "..", ".."), log, fileEntries)
	t.Cleanup(q.Close)
	q.SetBounds(saved)
	return q
}

func TestBoundsOfACheckpointFollowExpiredFiles(t *testing.T) {
	for expired := int64(1); expired <= allEntries; expired++ {
		for _, savedEnd := range []int64{expired, allEntries} {
			t.Run(fmt.Sprintf("%d of %d", expired, savedEnd), func(t *testing.T) {
				q, log, paths := threeFiles(t)
				log.expire(log.records[expired-1].entry.End())
				_, err := q.Expire()
				storetest.Must(t, err)
				q = reopened(t, paths[0], log, consumequeue.Bounds{Max: savedEnd})
				if first, _, err := q.Bounds(t.Context()); first != expired || err != nil {
					t.Errorf("the queue begins at %d: %v", first, err)
				}
			})
		}
	}
}

func TestMessagesOfALostFileHaveNotExpired(t *testing.T) {
	_, log, paths := threeFiles(t)
	log.expire(log.records[2].entry.End())
	storetest.Must(t, os.Remove(paths[0]))
	q := reopened(t, paths[0], log, consumequeue.Bounds{Max: allEntries})
	if first, _, err := q.Bounds(t.Context()); first > 3 || err != nil {
		t.Errorf("the queue begins at %d, the log has message 3: %v", first, err)
	}
}

func TestBoundaryDoesNotRelyOnEntries(t *testing.T) {
	for lost := range allEntries / fileEntries {
		_, log, paths := threeFiles(t)
		storetest.Must(t, os.Remove(paths[lost]))
		q := reopened(t, paths[0], log, consumequeue.Bounds{Max: allEntries})
		for _, r := range log.records {
			if got, err := q.Boundary(r.entry.End()); got != r.off+1 || err != nil {
				t.Errorf("without file %d: %d messages up to message %d: %v", lost, got, r.off, err)
			}
		}
	}
}
