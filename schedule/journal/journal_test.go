package journal

import (
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/storetest"
)

var table = Key{Kind: Leases, Group: "g", Topic: "t"}

func open(t *testing.T) *Journal {
	j, err := Open(storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 4 << 20}), slog.New(slog.DiscardHandler))
	storetest.Must(t, err)
	return j
}

func TestReplayIsBoundedAndSurvivesCorruptSnapshot(t *testing.T) {
	j, ctx := open(t), t.Context()
	for id := range int64(100) {
		changes := slices.Repeat([]Change{{Key: table, Row: Row{ID: id}}}, 500)
		storetest.Must(t, j.Do(ctx, func(s *State) error { return s.Write(ctx, nil, changes...) }))
	}
	s, err := j.load(ctx, 1)
	if storetest.Must(t, err); s.rows != 100 || s.changes > 2*minReplay {
		t.Errorf("%d rows from %d changes", s.rows, s.changes)
	}
	storetest.Flip(t, j.store.Segments()[0].File, s.start+400, 0)
	s, err = j.load(ctx, 1)
	if storetest.Must(t, err); s.rows != 100 {
		t.Errorf("%d rows after corruption", s.rows)
	}
}

func TestStateOfEarlierTermCannotWrite(t *testing.T) {
	j, ctx := open(t), t.Context()
	err := j.Do(ctx, func(s *State) error {
		storetest.Must(t, errors.Join(j.store.SetRole(ctx, getmessage.Slave), j.store.SetRole(ctx, getmessage.Master)))
		return s.Write(ctx, nil, Change{Key: table})
	})
	if !errors.Is(err, warmlog.ErrRole) {
		t.Error(err)
	}
}

func FuzzDecode(f *testing.F) {
	b, _ := encode(nil, header{}, []Change{{Key: table, Row: Row{ID: 1 << 40}}, {Op: Delete, Key: table}}, 1000)
	for n := range b {
		f.Add(b[:n+1])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, changes, err := decode(b); err == nil {
			(&State{j: &Journal{}, tables: map[Key]*Table{}}).apply(changes, 0, 1)
		}
	})
}
