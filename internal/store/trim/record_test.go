package trim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

func bodyOf(f Point) []byte { return f.appendTo([]byte{f.version()}) }

func TestManyPointsAreSplitIntoRecordsThatFit(t *testing.T) {
	var points, decoded []Point
	for i := range 5000 {
		points = append(points, Point{fmt.Sprint(strings.Repeat("t", i%100), i), int32(i), int64(i), int64(i % 2 * i)})
	}
	for _, m := range Messages(points, 4096) {
		part, err := decode(m.Body, 5000)
		if err != nil || len(m.Body) > 1024 {
			t.Fatalf("a body of %d bytes: %v", len(m.Body), err)
		}
		decoded = append(decoded, part...)
	}
	slices.SortFunc(decoded, func(a, b Point) int { return int(a.QueueID - b.QueueID) }) // each version has its records
	if !slices.Equal(decoded, points) {
		t.Errorf("%d points have become %d others", len(points), len(decoded))
	}
}

var malformed = map[string][]byte{
	"empty":                  nil,
	"a later version":        append([]byte{partialVersion + 1}, bodyOf(Point{"orders", 0, 10, 0})[1:]...),
	"a short head":           bodyOf(Point{"orders", 0, 10, 0})[:9],
	"a short topic":          bodyOf(Point{"orders", 0, 10, 0})[:17],
	"a byte after the point": append(bodyOf(Point{"orders", 0, 10, 0}), 0),
	"above its record":       bodyOf(Point{"orders", 0, 101, 0}),
	"a negative offset":      bodyOf(Point{"orders", 0, -1, 0}),
	"a short queue offset":   bodyOf(Point{"orders", 0, 10, 5})[:25],
	"no queue offset":        append(bodyOf(Point{"orders", 0, 10, 5})[:21], make([]byte, offsetBytes)...),
	"a negative queue":       bodyOf(Point{"orders", -1, 10, 0}),
	"no topic":               bodyOf(Point{"", 0, 10, 0}),
	"the journal":            bodyOf(Point{work.JournalTopic, 0, 10, 0}),
	"delayed messages":       bodyOf(Point{message.ScheduleTopic, 0, 10, 0}),
}

func TestMalformedRecordsHideNothing(t *testing.T) {
	for name, body := range malformed {
		if points, err := decode(body, 100); !errors.Is(err, errMalformed) || points != nil {
			t.Errorf("%s: %v, %v", name, points, err)
		}
	}
}

// An accepted body is exactly the encoding of its points, and none lies above the record.
func FuzzTrimRecord(f *testing.F) {
	f.Add(Point{"payments", 3, 100, 0}.appendTo(bodyOf(Point{"orders", 0, 10, 0})))
	f.Add(bodyOf(Point{"orders", 0, 10, 5}))
	for _, body := range malformed {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if IsAmong(body) && !bytes.Contains(body, []byte(work.JournalTopic)) {
			t.Error("a trim record without its topic")
		}
		points, err := decode(body, 100)
		if err != nil {
			return
		}
		encoded := []byte{body[0]}
		for _, one := range points {
			if encoded = one.appendTo(encoded); one.Physical > 100 {
				t.Errorf("%+v lies above its record", one)
			}
		}
		if !bytes.Equal(encoded, body) {
			t.Errorf("%x is decoded as %+v", body, points)
		}
	})
}
