package warmlog

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/message"
)

const (
	oneDay  = 24 * time.Hour
	oneYear = 365 * oneDay
)

// machine runs a store with a MaxAge of three days. The test moves its clock and its monotonic time.
type machine struct {
	*Store
	t       *testing.T
	dir     string
	now     time.Time
	elapsed time.Duration
}

// onMachine runs a test with a machine whose log has 50 messages in four segments.
func onMachine(t *testing.T, test func(m *machine)) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{t: t, dir: t.TempDir(), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
		m.open()
		defer func() { m.must(m.Close()) }()
		m.fill(50)
		test(m)
	})
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) open() {
	var err error
	m.elapsed = 0
	m.Store, err = Open(m.dir, Options{
		SegmentSize: 1 << 14, QueueFileSize: 2000, NoIndex: true,
		Retention: Retention{MaxAge: 3 * oneDay, Interval: oneDay},
		Clock:     func() time.Time { return m.now }, elapsed: func() time.Duration { return m.elapsed },
	})
	m.must(err)
	synctest.Wait() // for the first run of retention
}

// restart moves the clock while the store is closed.
func (m *machine) restart(step time.Duration) {
	m.must(m.Close())
	m.now = m.now.Add(step)
	m.open()
}

func (m *machine) pass(d time.Duration) {
	m.now = m.now.Add(d)
	m.elapsed += d
}

func (m *machine) fill(records int) {
	for range records {
		_, err := m.Append(m.t.Context(), &message.Message{Topic: "orders", Body: make([]byte, 1000)})
		m.must(err)
	}
}

// expect applies retention, and checks the first message that is left and the condition.
func (m *machine) expect(first int64, doubtful bool) {
	m.t.Helper()
	_, err := m.Retain(m.t.Context())
	m.must(err)
	m.must(m.Dispatch(m.t.Context()))
	got, _, err := m.QueueBounds(m.t.Context(), "orders", 0)
	m.must(err)
	if got != first || m.health.IsSet(ClockDoubtful, m.paths.CommitLog()) != doubtful {
		m.t.Fatalf("the queue begins at %d, want %d; health: %v", got, first, m.Health())
	}
}

func TestRecordsOfAWrongClockDoNotConfirmIt(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.restart(20 * oneYear)
		m.fill(200)
		m.must(os.Remove(m.paths.Clock())) // the log alone shows the leap
		m.restart(time.Minute)
		m.expect(0, true)
		m.restart(2 * oneDay)
		m.fill(1)
		m.expect(0, true)
		m.restart(-20 * oneYear)
		m.fill(50)
		m.expect(0, false)
	})
}

func TestIdleStoreExpiresAfterADayOfRunning(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.restart(2 * oneYear)
		for range 3 {
			m.expect(0, true)
			m.pass(7 * time.Hour)
			m.expect(0, true)
			m.restart(2 * oneDay)
		}
		m.expect(0, true)
		m.pass(3 * time.Hour)
		m.expect(50, false)
	})
}

func TestRestartDoesNotEndTheTrialOfAStep(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"intact":  func(string) error { return nil },
		"corrupt": func(path string) error { return os.WriteFile(path, []byte("{"), 0o644) },
	} {
		t.Run(name, func(t *testing.T) {
			onMachine(t, func(m *machine) {
				m.expect(0, false)
				m.now = m.now.Add(30 * oneDay)
				m.expect(0, true)
				m.must(damage(m.paths.Clock()))
				m.restart(time.Minute)
				m.expect(0, true)
				m.pass(oneDay)
				m.expect(50, false)
			})
		})
	}
}

func TestRecordsFromTheFutureExpireMaxAgeAfterTheCorrection(t *testing.T) {
	for _, ahead := range []time.Duration{30 * oneDay, 10 * oneYear} {
		onMachine(t, func(m *machine) {
			m.restart(-ahead)
			m.expect(0, ahead > oneYear)
			for range 2 {
				m.restart(36 * time.Hour)
				m.expect(0, false)
			}
			m.restart(time.Second)
			m.expect(50, false)
		})
	}
}

func TestSegmentThatBeginsInTheFutureIsRolled(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.now = m.now.Add(-30 * oneDay)
		m.fill(1)
		m.restart(3*oneDay + time.Second)
		m.expect(51, false)
	})
}

func TestClockThatWasBehindDeletesNothingWhenItIsCorrected(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.restart(-30 * oneDay)
		m.expect(0, false)
		m.restart(30 * oneDay)
		m.expect(0, false)
		if _, err := os.Stat(m.paths.Clock()); !os.IsNotExist(err) {
			m.t.Errorf("the file of the sighting is left: %v", err)
		}
	})
}

// The old records of a segment do not make the later ones expire, whose store times are in the future.
func TestSegmentThatEndsInTheFutureKeepsItsYoungRecords(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.now = m.now.Add(30 * oneDay)
		m.fill(4)
		m.restart(-28 * oneDay)
		m.expect(0, false)
		m.pass(2 * oneDay)
		m.expect(42, false)
		m.pass(oneDay + time.Second)
		m.expect(54, false)
	})
}
