package core

import "testing"

func TestEvidenceOfALog(t *testing.T) {
	here := Machine{Boot: "boot", Mount: "mount", Files: "files"}
	remounted := Machine{Boot: "boot", Mount: "other", Files: "files"}
	rebooted := Machine{Boot: "other", Mount: "other", Files: "files"}
	copied := Machine{Boot: "boot", Mount: "mount", Files: "other"}
	noMount, noFiles := Machine{Boot: "boot", Files: "files"}, Machine{Boot: "boot", Mount: "mount"}

	killed := func(*State) {}
	closed := func(s *State) { s.Boot = "" }
	flushed := func(s *State) { s.Flushed = true }
	killed353cd65 := func(s *State) { s.Opened = "" }
	closed353cd65 := func(s *State) { s.Boot, s.Opened = "", "" }
	killed34fa308 := func(s *State) { *s = State{Epochs: s.Epochs, Boot: s.Boot} }
	closed34fa308 := func(s *State) { *s = State{Epochs: s.Epochs} }
	closedWithoutTerm := func(s *State) { s.Boot, s.Term = "", Term{} }

	for name, c := range map[string]struct {
		before Machine
		end    func(*State)
		after  Machine
		want   Evidence
	}{
		"closed":                        {here, closed, here, Kept},
		"closed, mounted again":         {here, closed, remounted, Likely},
		"closed, rebooted":              {here, closed, rebooted, Likely},
		"closed, copied":                {here, closed, copied, Doubtful},
		"closed, unknown mount":         {noMount, closed, noMount, Likely},
		"closed, unknown files":         {noFiles, closed, noFiles, Doubtful},
		"closed, files were unknown":    {noFiles, closed, here, Doubtful},
		"closed, files are unknown":     {here, closed, noFiles, Doubtful},
		"closed, unknown files no term": {noFiles, closedWithoutTerm, noFiles, Doubtful},
		"killed":                        {here, killed, here, Likely},
		"killed, mounted again":         {here, killed, remounted, Doubtful},
		"killed, rebooted":              {here, killed, rebooted, Doubtful},
		"killed, only the boot differs": {here, killed, Machine{"other", "mount", "files"}, Doubtful},
		"killed, unknown mount":         {noMount, killed, noMount, Doubtful},
		"killed, mount is unknown":      {here, killed, noMount, Doubtful},
		"flushed, mounted again":        {here, flushed, remounted, Likely},
		"flushed, rebooted":             {here, flushed, rebooted, Likely},
		"flushed, unknown mount":        {noMount, flushed, noMount, Likely},
		"flushed, copied":               {here, flushed, copied, Doubtful},
		"353cd65 closed":                {here, closed353cd65, here, Kept},
		"353cd65 closed, unknown files": {noFiles, closed353cd65, here, Doubtful},
		"353cd65 killed":                {here, killed353cd65, here, Likely},
		"353cd65 killed, mounted again": {here, killed353cd65, remounted, Doubtful},
		"353cd65 killed, unknown mount": {noMount, killed353cd65, noMount, Doubtful},
		"34fa308 closed":                {here, closed34fa308, rebooted, Kept},
		"34fa308 killed":                {here, killed34fa308, here, Doubtful},
	} {
		t.Run(name, func(t *testing.T) {
			first := New(Config{Machine: c.before}, State{Epochs: Epochs{{Number: 1}}, Term: Term{Number: 1}})
			first.state.open(c.before, first.evidence)
			first.trust(false)
			c.end(&first.state)

			second := New(Config{Machine: c.after}, first.state)
			if second.evidence != c.want || (second.state.Doubt != "") != (c.want == Doubtful) {
				t.Fatalf("the evidence is %d, want %d; doubt: %q", second.evidence, c.want, second.state.Doubt)
			}

			// A node that is closed before it has caught up gains nothing by its next start.
			second.state.open(c.after, second.evidence)
			second.Step(0, Closed{})
			if third := New(Config{Machine: c.after}, second.state); third.evidence > c.want {
				t.Errorf("a further restart has raised the evidence from %d to %d", c.want, third.evidence)
			}
		})
	}
}

// A node in a loop of crashes does not come to doubt a log whose pages the kernel still has.
func TestRepeatedKillsKeepTheEvidence(t *testing.T) {
	m := Machine{Boot: "boot", Mount: "mount", Files: "files"}
	s := State{Epochs: Epochs{{Number: 1}}, Files: m.Files, Mount: "earlier"}
	for range 3 {
		evidence, doubt := s.judge(m)
		if evidence != Likely {
			t.Fatalf("the evidence is %d: %s", evidence, doubt)
		}
		s.open(m, evidence)
	}
}
