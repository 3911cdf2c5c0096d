package upgrade_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// stored is a line that cat of a release has printed.
type stored struct {
	Topic                       string
	Queue                       int32
	QueueOffset, PhysicalOffset int64
	Size                        int64
	StoreTimestamp              int64
	BodySHA256                  string
	Keys                        string
}

type queue struct {
	topic string
	id    int32
}

// fixture is an unpacked store of a release.
type fixture struct {
	layout.Store
	root     string
	messages []stored // by queue
}

func unpack(t *testing.T, name string) fixture {
	t.Helper()
	return fixtureIn(t, fixtures.UnpackRelease(t, name))
}

func fixtureIn(t *testing.T, root string) fixture {
	t.Helper()
	messages := fixtures.Lines[stored](t, filepath.Join(root, "messages.jsonl"))
	if len(messages) == 0 {
		t.Fatalf("%s has no messages", root)
	}
	return fixture{layout.Store(filepath.Join(root, "store")), root, messages}
}

func (f fixture) dir() string { return string(f.Store) }

// bucketDir is the directory of the store's archive, if it has one.
func (f fixture) bucketDir() string { return filepath.Join(f.root, "archive") }

func (f fixture) isOfKind(kind string) bool {
	return strings.HasSuffix(strings.TrimSuffix(f.root, killedSuffix), "-"+kind)
}

// killedSuffix ends the kind of a store that was not closed.
const killedSuffix = "-killed"

// eachStore runs a test for each store whose name matches a pattern.
func eachStore(t *testing.T, pattern string, test func(*testing.T, fixture)) {
	for _, name := range fixtures.Releases(t, pattern) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, unpack(t, name))
		})
	}
}

// open opens a store with the sizes of its files, until the test ends.
func open(t *testing.T, dir string, o warmlog.Options) *warmlog.Store {
	t.Helper()
	o.LockWait = time.Minute // child processes of parallel tests inherit the lock until their exec
	s, err := warmlog.Open(dir, o)
	storetest.Must(t, err)
	t.Cleanup(func() { _ = s.Close() }) // the test closes it if it checks the error
	return s
}

// wantMessages checks that the queues of some messages have these and no others, and that their keys find them. It
// returns the ends of the queues.
func wantMessages(t *testing.T, s *warmlog.Store, messages []stored) map[queue]int64 {
	t.Helper()
	byQueue, ends := map[queue][]stored{}, map[queue]int64{}
	for _, m := range messages {
		q := queue{m.Topic, m.Queue}
		byQueue[q] = append(byQueue[q], m)
		ends[q] = m.QueueOffset + 1
		for key := range strings.FieldsSeq(m.Keys) {
			found, err := s.FindByKey(t.Context(), warmlog.KeyQuery{Topic: m.Topic, Key: key, Max: len(messages)})
			if err != nil || !slices.Contains(found.Offsets, m.PhysicalOffset) {
				t.Errorf("the key %s does not find %+v: %v", key, m, err)
			}
		}
	}
	for q, want := range byQueue {
		var got []stored
		from := int64(0)
		if s.Stats().Archive != nil { // cat of a store omits the messages that only the archive has
			from = want[0].QueueOffset
		}
		for v, err := range s.Messages(t.Context(), q.topic, q.id, from) {
			storetest.Must(t, err)
			got = append(got, stored{
				q.topic, q.id, v.QueueOffset(), v.PhysicalOffset(), int64(v.Size()), v.StoreTimestamp(),
				fmt.Sprintf("%x", sha256.Sum256(v.Body())), string(v.Keys()),
			})
		}
		if !slices.Equal(got, want) {
			t.Errorf("%v has %d messages, which are not the %d of the release", q, len(got), len(want))
		}
	}
	return ends
}

func TestStoresOpenWhole(t *testing.T) {
	t.Parallel()
	eachStore(t, "*", func(t *testing.T, f fixture) {
		var log bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		var ends map[queue]int64
		for _, o := range []warmlog.Options{{ReadOnly: true}, {Role: getmessage.Slave}, {}} {
			o.Logger = logger
			s := open(t, f.dir(), o)
			ends = wantMessages(t, s, f.messages)
			if s.Recovery().Dispatched == 0 && s.Recovery().Clean {
				t.Errorf("the state file does not count: %+v", s.Recovery())
			}
			storetest.Must(t, s.Close())
		}
		s := open(t, f.dir(), warmlog.Options{Logger: logger})
		maps.DeleteFunc(ends, func(q queue, _ int64) bool { return q.topic == warmlog.JournalTopic })
		for q, end := range ends {
			placed, err := s.Append(t.Context(), &message.Message{Topic: q.topic, QueueID: q.id, Body: []byte("new")})
			if err != nil || placed.QueueOffset != end {
				t.Errorf("%v continues at %d, want %d: %v", q, placed.QueueOffset, end, err)
			}
		}
		storetest.Must(t, s.Close())
		if _, corruption := storetest.Verify(t, f.dir()); len(corruption) > 0 {
			t.Error(corruption)
		}
		if strings.Contains(log.String(), "corrupt") {
			t.Error(log.String())
		}
	})
}

// Deleted topics stay deleted, and every message is printed as the release has printed it.
func TestCatEqualsThatOfRelease(t *testing.T) {
	t.Parallel()
	eachStore(t, "*", func(t *testing.T, f fixture) {
		want, err := os.ReadFile(filepath.Join(f.root, "messages.jsonl"))
		storetest.Must(t, err)
		before := today.run(t, "cat", f.dir())
		storetest.Must(t, open(t, f.dir(), warmlog.Options{}).Close())
		after := today.run(t, "cat", f.dir())
		if !bytes.Equal(before, want) || !bytes.Equal(after, want) {
			t.Errorf("%d bytes, after a writer %d, want %d", len(before), len(after), len(want))
		}
	})
}

// An upgrade can be taken back.
func TestLastReleaseReadsWhatThisOneWrites(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-killed", func(t *testing.T, f fixture) {
		s := open(t, f.dir(), warmlog.Options{})
		storetest.Append(t, s, "new", 0, 0, 10)
		storetest.Must(t, s.Close())
		lastRelease.run(t, "verify", f.dir())
		if !bytes.Equal(lastRelease.run(t, "cat", f.dir()), today.run(t, "cat", f.dir())) {
			t.Error("the release prints other messages")
		}
	})
}

func TestPairsContinueTheirEpochs(t *testing.T) {
	t.Parallel()
	for _, name := range fixtures.Releases(t, "*-master") {
		t.Run(name, func(t *testing.T) {
			start := func(f fixture, o replication.Options) (*warmlog.Store, *replication.Node) {
				s := open(t, f.dir(), warmlog.Options{Role: getmessage.Slave})
				n, err := replication.Start(s, o)
				storetest.Must(t, err)
				t.Cleanup(func() { storetest.Must(t, n.Close()) })
				return s, n
			}
			master, m := start(unpack(t, name), replication.Options{Name: "m", Listen: "127.0.0.1:0", Acks: 1})
			copied := unpack(t, strings.TrimSuffix(name, "master")+"slave")
			slave, s := start(copied, replication.Options{Name: "s", Master: replication.At(m.Address().String())})
			epoch := s.Epoch()
			waitfor.Call(t, "the slave", m.WaitForSlaves)
			storetest.Append(t, master, "new", 0, 0, 10)
			_, end := master.Bounds()
			waitfor.Equal(t, "the slave's log", end, func() int64 { return parts.Of(slave).Ends().Visible })
			storetest.Whole(t, slave, "new", 0, 10)
			wantMessages(t, slave, copied.messages)
			if epoch == 0 || m.Epoch() != epoch || quarantined(t, copied) != 0 {
				t.Errorf("epoch %d, before %d; %d bytes in quarantine", m.Epoch(), epoch, quarantined(t, copied))
			}
		})
	}
}

// quarantined returns the number of bytes in the quarantine of a store.
func quarantined(t *testing.T, f fixture) (n int64) {
	t.Helper()
	files, _ := os.ReadDir(f.Quarantine()) // it may not exist
	for _, file := range files {
		info, err := file.Info()
		storetest.Must(t, err)
		n += info.Size()
	}
	return n
}
