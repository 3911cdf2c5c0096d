package upgrade_test

import (
	"bytes"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/logtest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

func TestStoresOpenWhole(t *testing.T) {
	t.Parallel()
	eachStore(t, "*", wantWhole)
}

func wantWhole(t *testing.T, f fixture) {
	var log bytes.Buffer
	logger := logtest.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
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
		placed, err := s.Append(t.Context(), nextMessage(t, s, q))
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
}

// nextMessage returns one that a queue accepts. That of a table takes only changes of keys.
func nextMessage(t *testing.T, s *warmlog.Store, q queue) *message.Message {
	name, isTable := strings.CutPrefix(q.topic, consumequeue.TablePrefix)
	if !isTable {
		return &message.Message{Topic: q.topic, QueueID: q.id, Body: []byte("new")}
	}
	table, err := kv.Open(s, name)
	storetest.Must(t, err)
	return table.SetMessage("new", []byte("new"), kv.Absent)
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
	eachStore(t, string(lastRelease)+"-*-killed", func(t *testing.T, f fixture) {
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
			if epoch == 0 || m.Epoch() != epoch || quarantined(t, copied.Store) != 0 {
				t.Errorf("epoch %d, before %d; %d bytes in quarantine", m.Epoch(), epoch, quarantined(t, copied.Store))
			}
		})
	}
}

// quarantined returns the number of bytes in the quarantine of a store.
func quarantined(t *testing.T, s layout.Store) (n int64) {
	t.Helper()
	files, _ := os.ReadDir(s.Quarantine()) // it may not exist
	for _, file := range files {
		info, err := file.Info()
		storetest.Must(t, err)
		n += info.Size()
	}
	return n
}
