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
	{name: "delete before the groups are known", seed: 170, edit: planted.Edit{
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
	{name: "copies count for MaxBytes", seed: 111, edit: planted.Edit{
		File: "internal/store/retention/findings.go",
		Old:  "f.limits.MaxBytes+copies)",
		New:  `f.limits.MaxBytes+copies) || planted("copies count for MaxBytes")`,
	}},
	{name: "admit everything", seed: 170, needsDisk: true, edit: planted.Edit{
		File: "internal/store/work/admission.go",
		Old:  "Admit(ctx context.Context, a Append) error {\n",
		New: `Admit(ctx context.Context, a Append) error {
			if planted("admit everything") {
				return nil
			}
			`,
	}},
	{name: "save a cursor without its leases", seed: 222, needsDisk: true, edit: planted.Edit{
		File: "schedule/journal/save.go",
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
	{name: "never spend the reserve", seed: 374, needsDisk: true, edit: planted.Edit{
		File: "internal/files/reserve/reserve.go",
		Old:  "sources ...source) error {\n",
		New: `sources ...source) error {
			if planted("never spend the reserve") {
				return Classified(operation())
			}
			`,
	}},
}

// The model finds deliberate bugs in retention, and in the space for accepted work.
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
