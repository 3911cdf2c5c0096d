package work

import "testing"

func TestMoveFreesOnlyAtTheExitsOfItsQueue(t *testing.T) {
	threeSegments := Exit{first: 10, pastOldest: 20, inNewest: 30, end: 40}
	oneSegment := Exit{first: 10, pastOldest: 40, inNewest: 10, end: 40}
	for name, row := range map[string]struct {
		exit       Exit
		from, to   int64
		trim, seek Origin
	}{
		"within the oldest segment":  {threeSegments, 10, 19, Partial, Partial},
		"out of the oldest segment":  {threeSegments, 19, 20, Passing, Releasing},
		"from an expired offset":     {Exit{first: 10, pastOldest: 10, inNewest: 30, end: 40}, 0, 15, Partial, Partial},
		"out of a later segment":     {threeSegments, 20, 35, Partial, Partial},
		"all":                        {threeSegments, 10, 40, Releasing, Releasing},
		"the rest":                   {threeSegments, 29, 40, Releasing, Passing},
		"the rest of the newest one": {threeSegments, 30, 40, Passing, Passing},
		"at the end again":           {threeSegments, 40, 40, Partial, Partial},
		"backwards":                  {threeSegments, 35, 25, Partial, Partial},
		"within the only segment":    {oneSegment, 10, 39, Partial, Partial},
		"all of the only segment":    {oneSegment, 39, 40, Releasing, Releasing},
		"unknown queue":              {Exit{}, 0, 0, Partial, Partial},
	} {
		trim, seek := row.exit.OriginOfTrim(row.from, row.to), row.exit.OriginOfSeek(row.from, row.to)
		if trim != row.trim || seek != row.seek {
			t.Errorf("%s: a trim has the origin %d and a seek %d, want %d and %d", name, trim, seek, row.trim, row.seek)
		}
	}
}
