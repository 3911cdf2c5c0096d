package consumequeue

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/message"
)

// Named is the name of a queue.
type Named struct {
	Topic string
	ID    int32
}

// Deletion is the tombstone of a queue: its messages below a physical offset are deleted.
type Deletion struct {
	Topic    string `json:"topic"`
	QueueID  int32  `json:"queue"`
	Position int64  `json:"position"`
}

// TablePrefix begins the topic of each table of package kv. The rest is the name of the table.
const TablePrefix = "rmq_sys_KV_"

// IsTable reports whether a topic is that of a table.
func IsTable[T string | []byte](topic T) bool {
	return len(topic) > len(TablePrefix) && string(topic[:len(TablePrefix)]) == TablePrefix
}

// Valid reports whether a queue can have a name. The topic must be a valid name of a directory, but that in a
// corrupt record can be any bytes.
func Valid(topic []byte, id int32) bool {
	return id >= 0 && len(topic) > 0 && len(topic) <= message.MaxTopic && string(topic) != "." && string(topic) != ".." &&
		bytes.IndexByte(topic, '/') < 0 && bytes.IndexByte(topic, 0) < 0
}

// Dir returns the directory of a queue.
func Dir(dir, topic string, id int32) string {
	return filepath.Join(dir, topic, strconv.Itoa(int(id)))
}

// List returns the queues with a directory DIR/TOPIC/ID. It ignores other names, and a missing dir.
func List(dir string) ([]Named, error) {
	topics, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list queues: %w", err)
	}
	var all []Named
	for _, topic := range topics {
		ids, err := os.ReadDir(filepath.Join(dir, topic.Name()))
		if mapfile.AtLimit(err) {
			return nil, fmt.Errorf("list queues: %w", err)
		}
		if err != nil {
			continue // a file, or deleted by now
		}
		for _, id := range ids {
			n, err := strconv.ParseInt(id.Name(), 10, 32)
			if err == nil && n >= 0 && strconv.FormatInt(n, 10) == id.Name() {
				all = append(all, Named{topic.Name(), int32(n)})
			}
		}
	}
	return all, nil
}

// AnyFile reports whether one of the queues has a file.
func AnyFile(dir string, queues []Named) bool {
	for _, q := range queues {
		if files, err := os.ReadDir(Dir(dir, q.Topic, q.ID)); err == nil && len(files) > 0 {
			return true
		}
	}
	return false
}

// FindFileSize returns the size of a store's queue files, or 0 if there are none. That is the size which the store has
// recorded, because a file that was cut short or extended looks like one of another size. Without a record it is the
// most frequent size among the first queues. A size counts twice if it is the distance to the name before.
func FindFileSize(dir string, queues []Named) int64 {
	store := layout.Store(filepath.Dir(dir))
	if store.ConsumeQueue() == dir && AnyFile(dir, queues) {
		if size := layout.RecordedQueueFileSize(store); size > 0 && size%EntrySize == 0 {
			return size
		}
	}
	const sample = 64
	count := map[int64]int{}
	best, files := int64(0), 0
	vote := func(size int64) {
		count[size]++
		if count[size] > count[best] || count[size] == count[best] && size > best {
			best = size
		}
	}
	for _, q := range queues {
		entries, _ := os.ReadDir(Dir(dir, q.Topic, q.ID))
		previous := int64(-1)
		for _, e := range entries {
			base, ok := layout.ParseFileName(e.Name())
			st, err := os.Stat(filepath.Join(Dir(dir, q.Topic, q.ID), e.Name()))
			distance := base - previous
			if ok {
				previous = base
			}
			if !ok || err != nil || !st.Mode().IsRegular() || st.Size() <= 0 || st.Size()%EntrySize != 0 || base%st.Size() != 0 {
				continue
			}
			vote(st.Size())
			if distance == st.Size() && distance <= base {
				vote(distance)
			}
			files++
		}
		if files >= sample {
			break
		}
	}
	return best
}

// Purge removes the files of a deleted generation, and the directories that are empty then: see [Outdated].
func Purge(dir string, d Deletion, fileSize int64) error {
	paths, _, err := Outdated(dir, d, fileSize)
	for _, path := range paths {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	_ = syscall.Rmdir(Dir(dir, d.Topic, d.QueueID)) // fails if it has files of the next generation
	_ = syscall.Rmdir(filepath.Join(dir, d.Topic))
	return err
}

// Outdated returns the files of a deleted generation, whose first record is below the tombstone. all reports whether the
// queue has no others.
func Outdated(dir string, d Deletion, fileSize int64) (paths []string, all bool, err error) {
	q := NewQueue(d.Topic, d.QueueID, &Options{Dir: dir, FileSize: fileSize})
	defer q.Close()
	r := q.fileReader()
	r.cold = true
	outdated := false // a file without an entry belongs to the same generation as the previous file
	for _, first := range r.files() {
		if off := r.next(first, first+q.files.per); off < first+q.files.per {
			outdated = r.at(off).Offset < d.Position
		}
		if r.err != nil {
			return paths, false, r.err
		}
		if outdated {
			paths = append(paths, q.files.path(first))
		}
	}
	return paths, len(paths) == len(r.firsts), r.err
}
