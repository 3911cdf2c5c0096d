package core

import "testing"

func TestClosedLogThatMayBeAPartProvesNothing(t *testing.T) {
	for name, change := range map[string]func(s *State){
		"a backup":            func(s *State) { s.Epochs = nil },
		"an interrupted copy": func(s *State) { s.Incomplete = 1 },
	} {
		s := slaveState()
		change(&s)
		evidence, _ := s.judge(thisMachine)
		check(t, name, evidence, Doubtful)
	}
}

func TestUnknownFilesAreNotCalledCopies(t *testing.T) {
	s := slaveState()
	_, doubt := s.judge(Machine{Boot: thisMachine.Boot, Mount: thisMachine.Mount})
	check(t, "the files are called copies", doubt == CopiedFiles, false)
}

func TestRepeatedClosesKeepTheEvidence(t *testing.T) {
	s := newRig(t, Config{}, slaveState()).step(Closed{}).disk
	check(t, "the evidence", newRig(t, Config{}, s).evidence, Kept)
}
