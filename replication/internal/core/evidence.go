package core

// Machine identifies the place where a node runs.
type Machine struct {
	Boot  string // changes when the machine is restarted
	Mount string // also changes when the file system is mounted again; empty: unknown
	Files string // changes when the files of the store are replaced by copies; empty: unknown
}

// Evidence is how sure a node is that its log has each record that it has acknowledged.
type Evidence uint8

const (
	// Doubtful logs prove nothing: they may have lost their tail.
	Doubtful Evidence = iota
	// Likely logs were closed, flushed, or only their process was killed. A snapshot of a volume looks the same.
	Likely
	// Kept logs were closed, and have stayed in the same mounted file system since they were whole.
	Kept
	// Current logs have led, or have caught up with a leader, since the node started.
	Current
)

// judge returns the evidence for a log when its node starts, and the reason if it is doubtful.
func (s *State) judge(m Machine) (Evidence, string) {
	switch {
	case s.Doubt != "":
		return Doubtful, s.Doubt
	case len(s.Epochs) == 0:
		return Doubtful, "the log is new, or a restored backup"
	case s.Files != m.Files && s.Files != "":
		return Doubtful, "the files of the store are copies, and may be a restored snapshot"
	case s.Incomplete > 0:
		return Doubtful, "the node was stopped while it copied another log"
	case s.Boot != m.Boot && s.Boot != "" && !s.Flushed:
		return Doubtful, "the machine was restarted while the log was open"
	case s.Boot == "" && s.Files == "": // the release 34fa308 has closed it, and its rules still apply
	case s.Boot != "" || s.Mount != m.Mount || m.Mount == "":
		return Likely, ""
	}
	return Kept, ""
}
