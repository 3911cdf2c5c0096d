package readers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/store/work"
)

func TestSourcesWithTheSameGroup(t *testing.T) {
	type offset struct {
		from  Source
		queue int32
		next  int64
	}
	for _, c := range []struct {
		offsets []offset
		want    string // the readers of queue 0
	}{
		{nil, ""},
		{[]offset{{Named, 1, 5}}, "0 implied"},
		{[]offset{{Named, 0, 3}, {Named, 0, 5}}, "3 duplicate, 5"},
		{[]offset{{Named, 0, 5}, {Node, 0, 3}}, "5 duplicate, 3"},
		{[]offset{{Named, 0, 5}, {Node, 1, 3}}, "5, 0 implied duplicate"},
		{[]offset{{Named, 1, 5}, {Node, 1, 5}}, "0 implied, 0 implied duplicate"},
		{[]offset{{Named, 0, 5}, {Journal, 0, 3}}, "5, 3 duplicate"},
		{[]offset{{Named, 1, 5}, {Journal, 0, 3}}, "3 duplicate, 0 implied"},
		{[]offset{{Named, 0, 5}, {Node, 0, 5}, {Journal, 0, 3}}, "5, 5 duplicate, 3"},
		{[]offset{{Node, 0, 5}, {Journal, 1, 3}}, "5, 0 implied"},
		{[]offset{{Journal, 0, 0}, {Journal, 0, 2}}, "0 duplicate, 2"},
	} {
		list := List{}
		for _, o := range c.offsets {
			list.Add(o.from, work.Position{Group: "billing", Topic: "orders", QueueID: o.queue, Offset: o.next})
		}
		var all []string
		for r := range list["orders"].Of(0) {
			text := fmt.Sprint(r.Offset)
			if r.IsImplied {
				text += " implied"
			}
			if r.IsDuplicate {
				text += " duplicate"
			}
			all = append(all, text)
		}
		if got := strings.Join(all, ", "); got != c.want {
			t.Errorf("%v: got %q, want %q", c.offsets, got, c.want)
		}
	}
}
