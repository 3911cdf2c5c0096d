package core

import "cmp"

// Machine identifies the place where a node runs.
type Machine struct {
	Boot string // changes when the machine is restarted
	// Mount changes whenever the unsynced pages of the log can be lost: when the machine is restarted, and when the
	// file system was unmounted in between. Empty: unknown.
	Mount string
	Files string // changes when the files of the store are replaced by copies; empty: unknown
}

// Evidence is how sure a node is that its log has each record that it has acknowledged.
type Evidence uint8

const (
	// Doubtful logs prove nothing: they may have lost their tail.
	Doubtful Evidence = iota
	// Likely logs were closed or flushed, or their process was killed and their file system has stayed mounted. A
	// snapshot of a volume looks like a closed or flushed log.
	Likely
	// Kept logs were closed, and have stayed in the same mounted file system since they were whole.
	Kept
	// Current logs have led, or have caught up with a leader, since the node started.
	Current
)

// CopiedFiles is the [State.Doubt] of a store whose files were replaced or overwritten.
const CopiedFiles = "the files of the store are copies, and may be a restored snapshot"

// judge returns the evidence for a log when its node starts, and the reason if it is doubtful. Missing evidence is
// doubt: an unknown part of the machine equals no saved one.
func (s *State) judge(m Machine) (Evidence, string) {
	isOpen := s.Boot != ""
	unsynced := isOpen && !s.Flushed // acknowledged records may have been in memory only
	switch {
	case s.Doubt != "":
		return Doubtful, s.Doubt
	case len(s.Epochs) == 0:
		return Doubtful, "the log is new, or a restored backup"
	case s.Files != m.Files && s.Files != "" && m.Files != "":
		return Doubtful, CopiedFiles
	case s.Incomplete > 0:
		return Doubtful, "the node was stopped while it copied another log"
	case !isOpen && s.Files == "" && s.Opened == "" && s.Term == Term{}:
		return Kept, "" // such a state has no evidence but the close
	case unsynced && s.Boot != m.Boot:
		return Doubtful, "the machine was restarted while the log was open"
	case unsynced && cmp.Or(s.Opened, s.Mount, unknownMount) != m.Mount:
		return Doubtful, "the node was not closed, and its file system may have been mounted again since"
	case s.Files == "" || m.Files == "":
		return Doubtful, "the system does not show whether the files of the store are copies"
	case isOpen || s.Mount != m.Mount || m.Mount == "":
		return Likely, ""
	}
	return Kept, ""
}

// unknownMount is saved in place of an empty [Machine.Mount]. No machine has it.
const unknownMount = "unknown"

// open records the machine on which a log with some evidence is open from now on.
func (s *State) open(m Machine, e Evidence) {
	s.Boot, s.Files, s.Opened = m.Boot, m.Files, cmp.Or(m.Mount, unknownMount)
	if e < Kept {
		s.Mount = "" // a further restart does not improve the evidence
	}
}
