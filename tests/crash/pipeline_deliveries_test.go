package crash_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// deliveryLog is the effect of a pipeline outside of its log: a file with a line for each delivered batch.
type deliveryLog struct {
	path string
	// last has the numbers of the batches after which a master has ended. Only they may be delivered again.
	last map[int]bool
}

func (d *deliveryLog) create(t *testing.T) (path string) {
	d.path, d.last = filepath.Join(t.TempDir(), "deliveries"), map[int]bool{}
	must(t, os.WriteFile(d.path, nil, 0o600))
	return d.path
}

// batches returns the IDs of each batch. A line that a kill has torn is a batch without any.
func (d *deliveryLog) batches(t *testing.T) (all [][]string) {
	text, err := os.ReadFile(d.path)
	must(t, err)
	for line := range strings.SplitSeq(string(text), "\n") {
		ids, isWhole := strings.CutSuffix(line, ".")
		if !isWhole {
			ids = ""
		}
		all = append(all, strings.Fields(ids))
	}
	return all
}

// noteEnd is called when the master has been killed, and before the next one begins.
func (d *deliveryLog) noteEnd(t *testing.T) {
	if d.path != "" {
		d.last[len(d.batches(t))-1] = true
	}
}

// check checks that all inputs were delivered. Unless any batch may repeat, only the last one of a master does.
func (d *deliveryLog) check(t *testing.T, lanes []lane, anyMayRepeat bool) error {
	delivered := map[string]int{}
	for number, batch := range d.batches(t) {
		for _, id := range batch {
			if before, found := delivered[id]; found && !d.last[before] && !anyMayRepeat {
				return fmt.Errorf("input %s is in the batches %d and %d; masters have ended after %v",
					id, before, number, d.last)
			}
			delivered[id] = number
		}
	}
	for _, l := range lanes {
		for _, id := range l.inputs {
			if _, found := delivered[id]; !found {
				return fmt.Errorf("input %s was skipped", id)
			}
		}
	}
	return nil
}
