package residency_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/store/residency"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func look(t testing.TB, dir string) *residency.Report {
	t.Helper()
	w, err := residency.NewWatch(dir)
	storetest.Must(t, err)
	r, err := w.Look(context.Background())
	storetest.Must(t, err)
	return r
}

func TestResidencyOfAnEmptyStore(t *testing.T) {
	dir := t.TempDir()
	if r := look(t, dir); len(r.Segments)+len(r.Queues)+len(r.Pulls)+r.Failed != 0 || r.Begin != 0 || r.End != 0 {
		t.Errorf("%+v", r)
	}
	storetest.Must(t, os.Mkdir(filepath.Join(dir, "commitlog"), 0o755))
	storetest.Must(t, os.WriteFile(filepath.Join(dir, "commitlog", "00000000000000065536"), nil, 0o600))
	r := look(t, dir)
	if len(r.Segments) != 1 || r.Begin != 65536 || r.End != 65536 || len(r.Pulls) != 0 || len(r.Notes) != 0 {
		t.Errorf("%+v", r)
	}
}

func TestResidencyErrors(t *testing.T) {
	dir := t.TempDir()
	w, err := residency.NewWatch(dir)
	storetest.Must(t, err)
	ctx, stop := context.WithCancel(context.Background())
	stop()
	if _, err := w.Look(ctx); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	storetest.Must(t, os.Remove(dir))
	if _, err := w.Look(context.Background()); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}
