package work

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/enginetest"
)

func TestTallyFollowsItsQueue(t *testing.T) {
	p := enginetest.NewParts(t)
	size := int64(len(p.Dispatch(t, 0, 10)[0].Data))
	var tally Tally
	check := func(from, want int64) {
		t.Helper()
		messages, bytes, err := tally.Sum(p.Queue(0), from)
		if messages != want || bytes != want*size || err != nil {
			t.Errorf("from %d: %d messages, %d bytes; want %d of %d: %v", from, messages, bytes, want, size, err)
		}
	}
	check(0, 10)
	check(3, 7)
	enginetest.Must(t, p.Checkpoints.Save(t.Context())) // moves the entries to files
	p.Dispatch(t, 0, 5)
	check(4, 11)
	check(4, 11)
	check(1, 14)
	check(99, 0)
	check(-1, 15)
	p.Queue(0).Rewind(6)
	check(2, 4)
}

func TestCorruptDebtCountsAsNone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "debt")
	enginetest.Must(t, writeDebt(path, 4711))
	if debt := readDebt(path); debt != 4711 {
		t.Fatalf("read %d", debt)
	}
	sound, err := os.ReadFile(path)
	enginetest.Must(t, err)
	for i := range sound {
		flipped := append([]byte(nil), sound...)
		flipped[i] ^= 0x40
		for _, b := range [][]byte{flipped, sound[:i]} {
			enginetest.Must(t, os.WriteFile(path, b, 0o644))
			if debt := readDebt(path); debt != 0 {
				t.Errorf("read %d from %x", debt, b)
			}
		}
	}
}
