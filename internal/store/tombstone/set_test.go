package tombstone

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

func TestSetMatchesAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	set, model := emptySet(), marks{}
	for step := range 2000 {
		earlier, before := set, maps.Clone(model)
		name, pos := consumequeue.Named{Topic: "orders", ID: random.Int32N(200)}, random.Int64N(5)-1
		m := mark{pos, pos}
		set = set.with(marks{name: m}).settled()
		if model[name] = m; m == absent {
			delete(model, name)
		}
		added := marks{}
		if was, ok := before[name]; m != absent && (!ok || was != m) {
			added[name] = m
		}
		_, has := set.lookup(name)
		switch {
		case !maps.Equal(maps.Collect(set.all), model), has != (m != absent), m != absent && set.lowest > pos:
			t.Fatalf("step %d: %+v, want %v", step, set, model)
		case !maps.Equal(maps.Collect(earlier.all), before):
			t.Fatalf("step %d has changed the earlier set", step)
		case !slices.Equal(set.Since(earlier), sortedDeletions(maps.All(added))):
			t.Fatalf("step %d: %v are new, want %v", step, set.Since(earlier), added)
		}
	}
}
