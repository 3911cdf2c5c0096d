package keyindex

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func covering(begin, end int64) *file {
	return &file{File: File{Header: Header{BeginOffset: begin, EndOffset: end, Count: 9}}}
}

func TestUncovered(t *testing.T) {
	corrupt := covering(20, 40)
	corrupt.Err = errors.New("corrupt")
	empty := covering(40, 40)
	empty.Header.Count = 1
	for _, c := range []struct {
		name     string
		files    []*file
		min, end int64
		want     []Range
	}{
		{"no file", nil, 5, 100, []Range{{5, 100}}},
		{"no log", nil, 5, 5, nil},
		{"from the beginning of the log", []*file{covering(0, 40)}, 0, 100, []Range{{40, 100}}},
		{"the first record can have keys in a file before", []*file{covering(10, 40)}, 0, 100, []Range{{0, 11}, {40, 100}}},
		{"log begins within the file", []*file{covering(10, 40)}, 20, 100, []Range{{40, 100}}},
		{"log begins with the file", []*file{covering(10, 40)}, 10, 100, []Range{{10, 11}, {40, 100}}},
		{"log ends within the file", []*file{covering(0, 40)}, 0, 30, nil},
		{"log ends at the last key", []*file{covering(0, 40)}, 0, 40, nil},
		{"log ends after the last key", []*file{covering(0, 40)}, 0, 41, []Range{{40, 41}}},
		{"log above the file", []*file{covering(0, 40)}, 50, 60, []Range{{50, 60}}},
		{"log below the file", []*file{covering(50, 90)}, 10, 20, []Range{{10, 20}}},
		{"adjacent files", []*file{covering(0, 40), covering(40, 90)}, 0, 90, nil},
		{"gap between files", []*file{covering(0, 40), covering(42, 90)}, 0, 90, []Range{{40, 43}}},
		{"missing file", []*file{covering(0, 20), covering(40, 90)}, 0, 90, []Range{{20, 41}}},
		{"corrupt file", []*file{covering(0, 20), corrupt, covering(40, 90)}, 0, 90, []Range{{20, 41}}},
		{"corrupt file between adjacent ones", []*file{covering(0, 40), corrupt, covering(40, 90)}, 0, 90, []Range{{40, 41}}},
		{"file of one record between others", []*file{covering(0, 40), covering(40, 40), covering(40, 90)}, 0, 90, []Range{{40, 41}}},
		{"last file without a key", []*file{covering(0, 40), empty}, 0, 90, []Range{{40, 90}}},
		{"one record", []*file{covering(0, 0)}, 0, 90, []Range{{0, 90}}},
		{"overlapping files", []*file{covering(0, 60), covering(30, 90)}, 0, 90, nil},
		{"file within another", []*file{covering(0, 90), covering(30, 60)}, 0, 90, nil},
		{"files out of order", []*file{covering(50, 90), covering(0, 40)}, 0, 90, []Range{{40, 51}}},
		{"unfinished first key", []*file{covering(40, 0)}, 0, 90, []Range{{0, 90}}},
	} {
		if got := uncovered(c.files, c.min, c.end); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// The ranges equal those of a slow implementation, which decides about each offset separately.
func TestUncoveredEqualsOffsets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		offset := rapid.Int64Range(0, 40)
		var files []*file
		for range rapid.IntRange(0, 6).Draw(t, "files") {
			f := covering(offset.Draw(t, "begin"), offset.Draw(t, "end"))
			if rapid.IntRange(0, 4).Draw(t, "corrupt") == 0 {
				f.Err = errUntrusted
			}
			files = append(files, f)
		}
		logMin := offset.Draw(t, "min")
		logEnd := logMin + offset.Draw(t, "size")
		var want []Range
		for at := logMin; at < logEnd; at++ {
			covered := false
			for i, f := range files {
				h := f.Header
				inside := at > h.BeginOffset && at < h.EndOffset || at == 0 && h.BeginOffset == 0 && h.EndOffset > 0
				adjacent := at == h.EndOffset && at > h.BeginOffset && i+1 < len(files) && files[i+1].Err == nil &&
					files[i+1].Header.BeginOffset == at && files[i+1].Header.EndOffset > at
				covered = covered || f.Err == nil && (inside || adjacent)
			}
			switch {
			case covered:
			case len(want) > 0 && want[len(want)-1].To == at:
				want[len(want)-1].To++
			default:
				want = append(want, Range{at, at + 1})
			}
		}
		if got := uncovered(files, logMin, logEnd); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
