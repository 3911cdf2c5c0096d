package limits_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

const (
	mib     = 1 << 20
	maxBody = 4 * mib // the default

	topic  = "events"
	quiet  = "audit"
	group  = "billing"
	queues = 4
)

var must = storetest.Must

// volume returns the directory for a store on a new disk.
func volume(t *testing.T, megabytes int64) string {
	return filepath.Join(disktest.Tmpfs.New(t, megabytes), "store")
}

// setup is what a user configures. Each limit keeps about an eighth of the volume.
type setup struct {
	megabytes int64
	age       time.Duration // of the limits that are ages; the producer sends an eighth of the volume in that time

	store warmlog.Options
	topic node.Topic // only its limits count
	// hasQuietQueue is set if a topic with the same limits gets one message at first, which must stay.
	hasQuietQueue bool
}

func (s *setup) bytes() int64 { return s.megabytes * mib }

func (s *setup) needsCatalogue() bool { return s.topic.MaxMessages > 0 || s.topic.MaxBytes > 0 }

// limit is a kind of limit.
type limit struct {
	name  string
	apply func(*testing.T, *setup)
	// quick are the forms in which a quick run tries it, on the smaller volume.
	quick []string
}

var limits = []limit{
	{"count", func(_ *testing.T, s *setup) { s.topic.MaxMessages = 25 }, []string{"node", "unequal pair"}},
	{"topic bytes", func(_ *testing.T, s *setup) { s.topic.MaxBytes = s.bytes() / 8 / queues }, []string{"node"}},
	{"topic age", func(_ *testing.T, s *setup) { s.topic.MaxAge = s.age }, []string{"store"}},
	{"store age", func(_ *testing.T, s *setup) { s.store.Retention.MaxAge = s.age }, []string{"node"}},
	{"store bytes", func(_ *testing.T, s *setup) { s.store.Retention.MaxBytes = s.bytes() / 3 }, []string{"store"}},
	{"disk use", func(_ *testing.T, s *setup) { s.store.Retention = warmlog.RocketMQRetention() }, []string{"broker"}},
	{"consumed", func(_ *testing.T, s *setup) { s.store.Retention.TrimConsumed = []string{topic} }, []string{"pair"}},
	{"count and archive", func(t *testing.T, s *setup) {
		s.topic.MaxMessages, s.hasQuietQueue = 25, true
		s.store.Archive.Bucket = archive.Dir(tempdir.OnDisk(t))
	}, []string{"node"}},
}

// TestLimitKeepsProducersGoing passes five times the volume through each form with each kind of limit.
func TestLimitKeepsProducersGoing(t *testing.T) {
	long.Test(t)
	long.WithoutRace(t)
	for _, megabytes := range []int64{64, 1024} {
		for _, f := range forms {
			for _, l := range limits {
				s := &setup{megabytes: megabytes, age: 20 * time.Second}
				if f.isInRealTime {
					s.age = time.Second
				}
				isQuick := megabytes == 64 && slices.Contains(l.quick, f.name)
				if l.apply(t, s); s.needsCatalogue() && !f.hasCatalogue || !isQuick && !long.IsFull(t) {
					continue
				}
				t.Run(fmt.Sprintf("%d MiB/%s/%s", megabytes, f.name, l.name), func(t *testing.T) { f.run(t, s) })
			}
		}
	}
}

// run runs one row of the table.
func (f form) run(t *testing.T, s *setup) {
	test := func(t *testing.T) { passThrough(t, s, f.open(t, s), !f.isInRealTime) }
	if f.isInRealTime {
		t.Parallel()
		test(t)
	} else {
		bubble.Run(t, test)
	}
}

// maxRefusal is the longest time for which a producer may be refused, on the simulated clock.
const maxRefusal = 3 * time.Second

// passThrough sends five times the volume, and repeats each message that is refused.
func passThrough(t *testing.T, s *setup, target system, isSimulated bool) {
	chance, noise := storetest.Chance(t), make([]byte, maxBody)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
	if s.hasQuietQueue {
		must(t, target.send(storetest.Message(quiet, 0, 0, 100)))
	}
	var longest time.Duration
	for sent, count := int64(0), 0; sent < 5*s.bytes(); count++ {
		m := &message.Message{Topic: topic, QueueID: chance.Int32N(queues), Keys: fmt.Sprint("key-", count)}
		m.Body = noise[:1+chance.IntN(64<<10)]
		if count%5000 == 1000 && s.store.Retention.MaxBytes == 0 { // MaxBytes also limits the size of a message
			m.Body = noise
		}
		if began, err := time.Now(), target.send(m); err != nil {
			waitfor.Success(t, fmt.Sprint("space after ", sent, " bytes"), func() error {
				if !target.isForSpace(err) {
					t.Fatal(err)
				}
				err = target.send(m)
				return err
			})
			longest = max(longest, time.Since(began))
		}
		sent += int64(len(m.Body))
		if isSimulated && (s.topic.MaxAge > 0 || s.store.Retention.MaxAge > 0) {
			time.Sleep(s.age * time.Duration(len(m.Body)) / time.Duration(s.bytes()/8))
		}
	}
	if t.Log("the longest refusal took", longest); isSimulated && longest > maxRefusal {
		t.Errorf("a producer was refused for %v", longest)
	}
	target.check()
	if s.hasQuietQueue {
		storetest.Whole(t, target.store, quiet, 0, 1)
	}
}

// system is a form that runs.
type system struct {
	store      *warmlog.Store // of the master
	send       func(*message.Message) error
	isForSpace func(error) bool
	// check ends the test unless the consumers and timers of the system have done their work.
	check func()
}

func isNoSpace(err error) bool { return errors.Is(err, warmlog.ErrNoSpace) }
