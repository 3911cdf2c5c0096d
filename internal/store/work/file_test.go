package work

import (
	"os"
	"path/filepath"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestCorruptDebtCountsAsNone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "debt")
	must(t, writeDebt(path, 4711))
	if debt := readDebt(path); debt != 4711 {
		t.Fatalf("read %d", debt)
	}
	sound, err := os.ReadFile(path)
	must(t, err)
	for i := range sound {
		flipped := append([]byte(nil), sound...)
		flipped[i] ^= 0x40
		for _, b := range [][]byte{flipped, sound[:i]} {
			must(t, os.WriteFile(path, b, 0o644))
			if debt := readDebt(path); debt != 0 {
				t.Errorf("read %d from %x", debt, b)
			}
		}
	}
}
