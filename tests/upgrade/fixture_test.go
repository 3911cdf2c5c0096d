package upgrade_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/storetest"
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

// path returns that of a file or directory beside the store.
func (f fixture) path(name string) string { return filepath.Join(f.root, name) }

// release returns the release that has written the store last.
func (f fixture) release() release { return release(strings.Split(filepath.Base(f.root), "-")[1]) }

func (f fixture) isKilled() bool { return strings.HasSuffix(f.root, killedSuffix) }

// clock returns one that begins some time after the newest message, so that a test does not depend on today's date.
func (f fixture) clock(after time.Duration) func() time.Time {
	var newest int64
	for _, m := range f.messages {
		newest = max(newest, m.StoreTimestamp)
	}
	began := time.Now()
	return func() time.Time { return time.UnixMilli(newest).Add(after + time.Since(began)) }
}

// bucketDir is the directory of the store's archive, if it has one.
func (f fixture) bucketDir() string { return f.path("archive") }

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

// bodies returns those of the messages in queue 0 of a topic, separated by spaces.
func bodies(t *testing.T, s *warmlog.Store, topic string) string {
	t.Helper()
	var all []string
	for v, err := range s.Messages(t.Context(), topic, 0, 0) {
		if !errors.Is(err, warmlog.ErrUnknownQueue) {
			storetest.Must(t, err)
			all = append(all, string(v.Body()))
		}
	}
	return strings.Join(all, " ")
}
