package operate_test

import (
	"fmt"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
)

func TestPagesAreBoundedWhateverTheLimitIs(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 8 << 20})
	for name, c := range map[string]struct{ keys, valueBytes, want int }{
		"small": {1001, 1, 1000}, "large": {4, 400 << 10, 3}, "above a page": {2, 1<<20 + 1, 1},
	} {
		table, err := kv.Open(s, name)
		storetest.Must(t, err)
		var batch []*message.Message
		for i := range c.keys {
			batch = append(batch, table.SetMessage(fmt.Sprint(i), make([]byte, c.valueBytes), kv.Any))
		}
		_, err = s.Put(t.Context(), warmlog.PutOptions{}, batch...)
		storetest.Must(t, err)
		for _, limit := range []int{-1, 0, 1 << 30} {
			q := operate.KeyQuery{Table: name, Limit: limit}
			first, err := q.Read(t.Context(), s)
			if err != nil || len(first.Entries) != c.want || !first.HasMore {
				t.Fatalf("%s, limit %d: the first page has %d entries, %v", name, limit, len(first.Entries), err)
			}
			q.After = first.Entries[c.want-1].Key
			if last, err := q.Read(t.Context(), s); err != nil || len(last.Entries) != 1 || last.HasMore {
				t.Errorf("%s, limit %d: the last page has %d entries, %v", name, limit, len(last.Entries), err)
			}
		}
	}
}
