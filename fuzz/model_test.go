package fuzz_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

var seedHost = netip.MustParseAddrPort("10.0.0.2:10911")

// made is a record of a generated log.
type made struct {
	topic  string
	queue  int32
	off    int64 // queue offset
	pos    int64 // physical offset
	store  int64 // store time, ms
	keys   []string
	queued bool
	raw    []byte
}

func (m *made) size() int64 { return int64(len(m.raw)) }

func (m *made) entry() consumequeue.Entry {
	v, err := message.Decode(m.raw)
	if err != nil {
		panic(err)
	}
	return consumequeue.EntryOf(&v, m.pos)
}

// queueName identifies a queue.
type queueName struct {
	topic string
	id    int32
}

// madeLog is a generated commit log in memory, with its exact content.
type madeLog struct {
	segment  int64 // segment size
	base     int64 // physical offset of the first segment
	segments [][]byte
	end      int64 // end offset of the last record
	records  []made
	queues   map[queueName][]*made // messages by queue
	next     map[queueName]int64   // next queue offset
}

func newLog(base, segment int64) *madeLog {
	return &madeLog{segment: segment, base: base, end: base, next: map[queueName]int64{}}
}

// add appends a message with the next offset of its queue, or 0 if the record gets no queue entry.
func (l *madeLog) add(m message.Message, store int64) {
	if m.BornHost == (netip.AddrPort{}) {
		m.BornHost = netip.MustParseAddrPort("10.0.0.1:50000")
	}
	raw := message.AppendRecord(nil, &m, seedHost, false)
	used := l.end - l.base - l.segment*int64(len(l.segments)-1)
	if len(l.segments) == 0 || used+int64(len(raw))+8 > l.segment {
		if len(l.segments) > 0 {
			left := l.segment - used
			framing.PutBlank(l.segments[len(l.segments)-1][used:], int32(left))
			l.end += left
		}
		l.segments = append(l.segments, make([]byte, l.segment))
		used = 0
	}
	rec := made{topic: m.Topic, queue: m.QueueID, pos: l.end, store: store, raw: raw}
	transaction := m.SysFlag & message.SysFlagTransactionMask
	rec.queued = transaction == 0 || transaction == message.SysFlagCommit
	if name := (queueName{m.Topic, m.QueueID}); rec.queued {
		rec.off = l.next[name]
		l.next[name]++
	}
	message.Stamp(raw, rec.off, rec.pos, store, false)
	v, err := message.Decode(raw)
	if err != nil {
		panic(err)
	}
	if transaction != message.SysFlagRollback {
		rec.keys = twinKeys(v.Properties())
	}
	copy(l.segments[len(l.segments)-1][used:], raw)
	l.end += int64(len(raw))
	l.records = append(l.records, rec)
}

// done collects the queues.
func (l *madeLog) done() *madeLog {
	l.queues = map[queueName][]*made{}
	for i := range l.records {
		if m := &l.records[i]; m.queued {
			name := queueName{m.topic, m.queue}
			l.queues[name] = append(l.queues[name], m)
		}
	}
	return l
}

func (l *madeLog) names() []queueName {
	var all []queueName
	for name := range l.queues {
		all = append(all, name)
	}
	slices.SortFunc(all, func(a, b queueName) int { return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.id, b.id)) })
	return all
}

// at returns n bytes of the log at a physical offset.
func (l *madeLog) at(pos, n int64) []byte {
	i := (pos - l.base) / l.segment
	from := (pos - l.base) % l.segment
	return l.segments[i][from : from+n]
}

// write writes the segments of a store.
func (l *madeLog) write(t testing.TB, fs fileSet, dir string) {
	for i, b := range l.segments {
		fs.write(t, filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", l.base+int64(i)*l.segment)), b)
	}
}

// queueFiles returns the valid files of a queue by name, with per entries each. The head of the first file is
// padded as RocketMQ does.
func (l *madeLog) queueFiles(name queueName, per int64) map[string][]byte {
	files := map[string][]byte{}
	messages := l.queues[name]
	if len(messages) == 0 {
		return files
	}
	for off := messages[0].off - messages[0].off%per; off <= messages[len(messages)-1].off; off++ {
		file := fmt.Sprintf("%020d", (off-off%per)*20)
		if files[file] == nil {
			files[file] = make([]byte, per*20)
		}
		e := consumequeue.Filler
		if off >= messages[0].off {
			e = messages[off-messages[0].off].entry()
		}
		e.AppendTo(files[file][:off%per*20])
	}
	return files
}

func queueDir(dir string, name queueName) string {
	return filepath.Join(dir, "consumequeue", name.topic, fmt.Sprint(name.id))
}

// writeQueues writes the valid files of all queues but one.
func (l *madeLog) writeQueues(t testing.TB, fs fileSet, dir string, per int64, but queueName) {
	for name := range l.queues {
		if name != but {
			for file, b := range l.queueFiles(name, per) {
				fs.write(t, filepath.Join(queueDir(dir, name), file), b)
			}
		}
	}
}

// fileSet rewrites files for each input. It keeps them open, and skips files that do not change.
type fileSet map[string]*keptFile

type keptFile struct {
	file    *os.File
	content []byte
}

// write gives a file the content b.
func (fs fileSet) write(t testing.TB, path string, b []byte) {
	t.Helper()
	k := fs[path]
	if k == nil {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
		if os.IsNotExist(err) {
			if err = os.MkdirAll(filepath.Dir(path), 0o755); err == nil {
				f, err = os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		k = &keptFile{file: f}
		fs[path] = k
	}
	if bytes.Equal(k.content, b) {
		return
	}
	_, err := k.file.WriteAt(b, 0)
	if err == nil && len(b) < len(k.content) {
		err = k.file.Truncate(int64(len(b)))
	}
	if err != nil {
		t.Fatal(err)
	}
	k.content = append(k.content[:0], b...)
}

// remove deletes a file.
func (fs fileSet) remove(t testing.TB, path string) {
	t.Helper()
	k := fs[path]
	if k == nil {
		return
	}
	delete(fs, path)
	k.file.Close()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
}

// removeBut deletes all other files below a directory, and empty directories.
func (fs fileSet) removeBut(t testing.TB, dir string, keep map[string]bool) {
	t.Helper()
	for path := range fs {
		if strings.HasPrefix(path, dir+string(filepath.Separator)) && !keep[path] {
			fs.remove(t, path)
			for up := filepath.Dir(path); up != dir && os.Remove(up) == nil; {
				up = filepath.Dir(up)
			}
		}
	}
}

// openStore opens a store with a fixed memory threshold, so that Open does not look it up.
func openStore(dir string, o warmlog.Options) (*warmlog.Store, error) {
	o.ReadOnly = true
	o.Memory = pagecache.ThresholdOptions{Bytes: 1 << 30}
	return warmlog.Open(dir, o)
}

// smallLog generates the log of most targets: 3 segments of 1 KiB with about 20 records in 4 queues, with all
// kinds of keys, and records without queue entries. base and first are above 0 for a log whose first segments
// were deleted.
func smallLog(base, first int64) *madeLog {
	l := newLog(base, 1024)
	l.next = map[queueName]int64{{"T", 0}: first, {"T", 1}: 2 * first, {"U", 0}: 0, {"T", 7}: first / 2}
	const began = 1700000000000
	at := int64(began)
	for i := range 21 {
		at += int64(i%4) * 700
		if i == 13 {
			at -= 2500 // the clock is set back
		}
		m := message.Message{Topic: "T", Body: []byte(fmt.Sprint("body ", i))}
		switch i % 7 {
		case 0, 2, 5:
			m.Keys = "k"
		case 1:
			m.QueueID, m.Tags, m.Keys = 1, "tag", "Aa BB"
		case 3:
			m.Properties = []message.Property{{Name: "UNIQ_KEY", Value: fmt.Sprint("u", i)}, {Name: "KEYS", Value: "k  Aa"}}
		case 4:
			m.Topic, m.Keys = "U", "k"
		case 6:
			m.SysFlag = []int32{message.SysFlagPrepared, message.SysFlagRollback, message.SysFlagCommit}[i/7]
			m.Keys = "k t"
		}
		if i == 15 {
			m.QueueID = 7
		}
		l.add(m, at)
	}
	return l.done()
}

// isCorruption reports whether an error is a corruption with its position.
func isCorruption(err error) bool {
	var corruption *message.CorruptionError
	return errors.As(err, &corruption) && errors.Is(err, message.ErrCorrupt) && corruption.File != "" && corruption.Offset >= 0
}

// hangs is the time limit of one execution, a thousand times the normal duration.
const hangs = 2 * time.Minute

// watch ends the process after a time limit, so that the fuzzer keeps the input.
func watch(d time.Duration) (stop func()) {
	timer := time.AfterFunc(d, func() { panic("it hangs") })
	return func() { timer.Stop() }
}
