package model_test

import (
	"fmt"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/planted"
)

// plantedBug reverts one measure against lost work or a stuck store. The run of a fixed seed must fail with it.
type plantedBug struct {
	name      string
	seed      uint64
	needsDisk bool // it shows only on a full disk
	edit      planted.Edit
}

var plantedBugs = []plantedBug{
	{name: "ignore the groups of the journal", seed: 114, edit: planted.Edit{
		File: "internal/store/retention/readers.go",
		Old:  "positions, err = j.Positions(ctx)\n",
		New: `positions, err = j.Positions(ctx)
			if planted("ignore the groups of the journal") {
				positions = nil
			}
			`,
	}},
	{name: "delete before the groups are known", seed: 164, edit: planted.Edit{
		File: "internal/store/retention/plan.go",
		Old:  "&& !f.groupsKnown",
		New:  `&& !f.groupsKnown && !planted("delete before the groups are known")`,
	}},
	{name: "levels are no holder", seed: 111, edit: planted.Edit{
		File: "internal/store/work/holder.go",
		Old:  "AddHolder(h Holder) {\n",
		New: `AddHolder(h Holder) {
			if planted("levels are no holder") {
				return
			}
			`,
	}},
	{name: "copies count for MaxBytes", seed: 222, edit: planted.Edit{
		File: "internal/store/retention/findings.go",
		Old:  "f.limits.MaxBytes+copies)",
		New:  `f.limits.MaxBytes+copies) || planted("copies count for MaxBytes")`,
	}},
	{name: "admit everything", seed: 121, needsDisk: true, edit: planted.Edit{
		File: "internal/store/work/admission.go",
		Old:  "Admit(ctx context.Context, a *Append) (reserve.Access, error) {\n",
		New: `Admit(ctx context.Context, a *Append) (reserve.Access, error) {
			if planted("admit everything") {
				return a.rule().access, nil
			}
			`,
	}},
	{name: "save a cursor without its leases", seed: 222, needsDisk: true, edit: planted.Edit{
		File: "internal/node/journal/save.go",
		Old:  "steps := s.planRows(cursors.as(Leases))\n",
		New: `steps := s.planRows(cursors.as(Leases))
			if planted("save a cursor without its leases") {
				steps = nil
			}
			`,
	}},
	{name: "refuse producers early", seed: 114, needsDisk: true, edit: planted.Edit{
		File: "internal/store/work/room.go",
		Old:  "s.headroom - s.leftByProducers() }",
		New: `s.headroom - s.leftByProducers() - early(s) }

			func early(s space) int64 {
				if planted("refuse producers early") {
					return s.all / 3
				}
				return 0
			}`,
	}},
	{name: "never spend the reserve", seed: 915, needsDisk: true, edit: planted.Edit{
		File: "internal/files/reserve/reserve.go",
		Old:  "sources ...source) error {\n",
		New: `sources ...source) error {
			if planted("never spend the reserve") {
				return Classified(operation())
			}
			`,
	}},
	{name: "ages of topics do not keep a segment", seed: 114, edit: planted.Edit{
		File: "internal/store/retention/plan.go",
		Old:  "return needsNoRecord && f.exceeds(age)",
		New:  `return needsNoRecord && (f.exceeds(age) || planted("ages of topics do not keep a segment"))`,
	}},
	{name: "expire at half the age", seed: 114, edit: planted.Edit{
		File: "internal/store/retention/expiry.go",
		Old:  "age := ageOf(q.Topic())\n",
		New: `age := ageOf(q.Topic())
			if planted("expire at half the age") {
				age /= 2
			}
			`,
	}},
	{name: "readers ignore trim points", seed: 114, edit: planted.Edit{
		File: "internal/store/trim/queue.go",
		Old:  "if p == nil || max(",
		New:  `if p == nil || planted("readers ignore trim points") || max(`,
	}},
	{name: "open forgets the trim records", seed: 121, edit: planted.Edit{
		File: "internal/store/trim/file.go",
		Old:  "	var s saved\n",
		New: `if planted("open forgets the trim records") {
				return t.log.Max()
			}
			var s saved
			`,
	}},
	{name: "trust times of a clock that was behind", seed: 106, edit: planted.Edit{
		File: "internal/store/age/timeline.go",
		Old:  "; earliest > stored {",
		New:  `; earliest > stored && !planted("trust times of a clock that was behind") {`,
	}},
	{name: "times from the future stay young", seed: 156, edit: planted.Edit{
		File: "internal/store/age/reading.go",
		Old:  "func (r *Reading) TimeAt(end int64) int64 {\n",
		New: `func (r *Reading) TimeAt(end int64) int64 {
			if planted("times from the future stay young") && areFuture(lastFew(r.log.LastTimes(end)), r.Now) {
				return r.Now
			}
			`,
	}},
	{name: "expiry is not reported", seed: 114, edit: planted.Edit{
		File: "internal/store/retention/removal.go",
		Old:  "r.warnUnread(reports...)\n",
		New: `r.warnUnread(reports...)
			if planted("expiry is not reported") {
				reports = nil
			}
			`,
	}},
	{name: "trimmed messages are reported again", seed: 114, edit: planted.Edit{
		File: "internal/store/retention/unread.go",
		Old:  "if max(r.next, first) >= high",
		New: `if planted("trimmed messages are reported again") {
				first = 0
			}
			if max(r.next, first) >= high`,
	}},
	{name: "open reads no unique keys", seed: 156, edit: planted.Edit{
		File: "internal/store/dedup/log.go",
		Old:  "if to <= segment.Base {",
		New:  `if to <= segment.Base || planted("open reads no unique keys") {`,
	}},
	{name: "hide a shortened window", seed: 336, edit: planted.Edit{
		File: "internal/store/dedup/window.go",
		Old:  "if cut != 0 && cut >= w.begin(now) {",
		New:  `if cut != 0 && cut >= w.begin(now) && !planted("hide a shortened window") {`,
	}},
	{name: "keys never expire", seed: 496, edit: planted.Edit{
		File: "internal/store/dedup/window.go",
		Old:  "p.Time, begin, now)",
		New:  `p.Time, begin, now) && !planted("keys never expire")`,
	}},
	{name: "trims free unique keys", seed: 336, edit: planted.Edit{
		File: "internal/store/retention/keeper.go",
		Old:  "return window > 0 &&",
		New:  `return window > 0 && !planted("trims free unique keys") &&`,
	}},
	{name: "no trim frees a segment", seed: 496, needsDisk: true, edit: planted.Edit{
		File: "trim.go",
		Old:  "	class.Origin = work.Releasing\n",
		New: `class.Origin = work.Releasing
			if planted("no trim frees a segment") {
				class.Origin = work.Partial
			}
			`,
	}},
	{name: "keep segments without messages", seed: 114, needsDisk: true, edit: planted.Edit{
		File: "internal/store/retention/plan.go",
		Old:  "f.topics.isUnused && !isForced:",
		New:  `f.topics.isUnused && !isForced && !planted("keep segments without messages"):`,
	}},
}

// The model finds deliberate bugs in retention, trims, ages and deduplication, and in the space for accepted work.
func TestPlantedBugs(t *testing.T) {
	var bugs []planted.Bug
	for _, b := range plantedBugs {
		bugs = append(bugs, planted.Bug{
			Name: b.name, Test: fmt.Sprint("TestModelOfWork/seed_", b.seed), Program: "tests/model",
			Edits: []planted.Edit{b.edit}, Env: []string{timeoutVariable + "=15s"}, NeedsRoot: b.needsDisk,
		})
	}
	planted.Check(t, bugs)
}
