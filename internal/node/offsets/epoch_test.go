package offsets

import "testing"

// In these tests the logs part after 32 messages, and a group has read 100 at the former master.

func TestOffsetIsFittedBeforeTheEndOfItsEpochExpires(t *testing.T) {
	log := &fakeLog{epochStarts: []int64{0}, visible: 32}
	table := load(t, t.TempDir(), log)
	must(t, table.Commit(billing, 100))
	log.master, log.epochStarts, log.visible = true, []int64{0, 32}, 300
	must(t, table.saveChanges(t.Context()))
	log.first = 200
	offsetIs(t, table, 32)
}

func TestForkBelowTheLogLetsNoGroupSkipMessages(t *testing.T) {
	for name, steps := range map[string][]fakeLog{
		"same epoch":      {{epochStarts: []int64{0}, visible: 100}},
		"abandoned epoch": {{epochStarts: []int64{0, 40}, visible: 100}},
		"lagging slave":   {{epochStarts: []int64{0}, visible: 20}, {epochStarts: []int64{0, 32}, visible: 20}},
	} {
		t.Run(name, func(t *testing.T) {
			dir, present := t.TempDir(), fakeLog{epochStarts: []int64{0, 32}, first: 200, visible: 300}
			log := &fakeLog{epochStarts: []int64{0}, visible: 32}
			master := load(t, dir, log)
			must(t, master.Commit(billing, 10))
			log.epochStarts = present.epochStarts
			must(t, master.Close())
			master = load(t, dir, &present)

			theirs := steps[0]
			former := load(t, t.TempDir(), &theirs)
			former.Current().Passed(billing, 110)
			must(t, former.Commit(billing, 110))
			must(t, former.Commit(billing, 100)) // with a later stamp
			for _, theirs = range append(steps, present) {
				must(t, master.Merge("former", former.Encode()))
				offsetIs(t, master, 10)
			}
			must(t, former.Merge("master", master.Encode()))
			for _, table := range []*Table{master, former} {
				if next := resume(table, 100); next != 10 {
					t.Errorf("a running consumer continues at %d", next)
				}
			}
		})
	}
}

func TestRestartBeforeAStartOverLetsNoGroupSkipMessages(t *testing.T) {
	dir, log := t.TempDir(), &fakeLog{epochStarts: []int64{0}, visible: 20}
	table := load(t, dir, log)
	must(t, table.Commit(billing, 100))
	log.epochStarts = []int64{0, 32}
	for range 2 {
		must(t, table.Close())
		table = load(t, dir, log)
	}
	log.first, log.visible = 200, 300
	offsetIs(t, table, 0)
}

func TestForkThatWasPassedCostsNoOffsetAfterARestart(t *testing.T) {
	dir, log := t.TempDir(), &fakeLog{epochStarts: []int64{0}, visible: 20}
	table := load(t, dir, log)
	must(t, table.Commit(billing, 100))
	log.epochStarts = []int64{0, 32}
	must(t, table.Close())
	log.visible = 300
	must(t, load(t, dir, log).Close())
	log.first = 200
	offsetIs(t, load(t, dir, log), 32)
}

// An empty log shows its first epoch, so the commit gets that number.
func TestCommitDuringAStartOverLetsNoGroupSkipMessages(t *testing.T) {
	log := &fakeLog{epochStarts: []int64{0, 10}}
	table := load(t, t.TempDir(), log)
	table.Current().Passed(billing, 100)
	must(t, table.Commit(billing, 100))
	log.epochStarts, log.first, log.visible = []int64{0, 10, 32}, 200, 300
	if next := resume(table, 100); next != 0 {
		t.Errorf("a running consumer continues at %d", next)
	}
}
