package layout

import (
	"errors"
	"testing"
)

// The ranges count only as far as the state describes the present log.
func TestKeylessRangesFollowTheState(t *testing.T) {
	recorded := Keyless{{0, 100}, {200, 300}, {400, 500}}
	for name, c := range map[string]struct {
		change func(*State)
		want   Keyless
	}{
		"unchanged":        {func(*State) {}, recorded},
		"truncated":        {func(s *State) { s.Indexed = 250 }, Keyless{{0, 100}, {200, 250}}},
		"truncating":       {change: func(s *State) { s.Truncating = true }},
		"starting over":    {change: func(s *State) { s.StartingOver = true }},
		"other checkpoint": {change: func(s *State) { s.Checkpoint++ }},
	} {
		t.Run(name, func(t *testing.T) {
			paths, last := Store(t.TempDir()), Checkpoint{PhysicTime: 1}
			f, _, err := OpenState(paths.State())
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			err = f.UpdateAll(func(s *State, d *Derived) {
				s.Indexed, s.Checkpoint, d.Keyless = 500, last.Digest(), recorded
			})
			if err := errors.Join(err, WriteCheckpoint(paths.Checkpoint(), last), f.Update(c.change)); err != nil {
				t.Fatal(err)
			}
			if got := ReadKeyless(paths); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}
