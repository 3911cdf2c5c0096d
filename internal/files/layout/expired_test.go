package layout_test

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
)

func newExpiredFile(t *testing.T) layout.Store {
	t.Helper()
	s := layout.Store(t.TempDir())
	if err := os.MkdirAll(filepath.Dir(s.Expired()), 0o755); err != nil {
		t.Fatal(err)
	}
	layout.BeginExpired(s, 0)
	return s
}

func writeExpiry(t *testing.T, s layout.Store, below, recordsEnd int64) {
	t.Helper()
	if err := layout.WriteExpiry(s, layout.Expiry{Below: below, RecordsEnd: recordsEnd}); err != nil {
		t.Error(err)
	}
}

func wantExpired(t *testing.T, s layout.Store, want int64) {
	t.Helper()
	if below, known, err := layout.ReadExpired(s); below != want || !known || err != nil {
		t.Errorf("expired below %d, %t, %v; want %d", below, known, err, want)
	}
}

func TestEndOfDeletedRecordsIsKnownBeforeAndAfterADeletion(t *testing.T) {
	s := newExpiredFile(t)
	writeExpiry(t, s, 100, 90)
	writeExpiry(t, s, 200, 150)
	writeExpiry(t, s, 200, 150) // after a full disk
	for logMin, want := range map[int64]int64{100: 90, 200: 150, 300: 300} {
		if got := layout.ExpiredRecordsEnd(s, logMin); got != want {
			t.Errorf("the log begins at %d: the records end at %d, want %d", logMin, got, want)
		}
	}
}

func TestExpiryWithoutItsDeletionIsTakenBack(t *testing.T) {
	s := newExpiredFile(t)
	writeExpiry(t, s, 100, 90)
	writeExpiry(t, s, 200, 150)
	layout.BeginExpired(s, 100)
	wantExpired(t, s, 100)
	if got := layout.ExpiredRecordsEnd(s, 100); got != 90 {
		t.Errorf("the records end at %d", got)
	}

	writeExpiry(t, s, 300, 250) // the segment at 100 is lost, and stays so
	layout.BeginExpired(s, 200)
	wantExpired(t, s, 100)

	writeExpiry(t, s, 200, 150) // a power cut undoes several unlinks
	layout.BeginExpired(s, 0)
	wantExpired(t, s, 0)
}

func TestForgottenExpiryLeavesItsFile(t *testing.T) {
	s := newExpiredFile(t)
	layout.ForgetExpired(s)
	_, statErr := os.Stat(s.Expired())
	if _, known, err := layout.ReadExpired(s); known || err != nil || statErr != nil {
		t.Errorf("known %t, errors %v and %v", known, err, statErr)
	}
	layout.BeginExpired(s, 100)
	wantExpired(t, s, 100)
}

func TestExpiryNeverFallsBesideItsWriter(t *testing.T) {
	s := newExpiredFile(t)
	const last = 200
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for below := int64(1); below <= last; below++ {
			writeExpiry(t, s, below, below)
		}
	})
	for seen := int64(0); seen < last && !t.Failed(); {
		below, known, err := layout.ReadExpired(s)
		if below < seen || !known || err != nil {
			t.Errorf("after %d: %d, %t, %v", seen, below, known, err)
		}
		seen = below
	}
}
