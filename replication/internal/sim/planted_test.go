package sim_test

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/planted"
	"github.com/warmlog/warmlog/replication/internal/sim"
)

// guard is a condition of the core that a rule depends on. Without it, the text old of a file is replaced.
type guard struct {
	name     string
	rule     sim.Rule
	file     string
	old, new string
}

var guards = []guard{
	{"copy from the best log", sim.Kept, "history.go",
		"case other.End == 0 ||", "case planted(NAME):\nreturn false\ncase other.End == 0 ||"},
	{"force copies first", sim.Kept, "takeover.go",
		"a.fenced && c.copyNext()", `a.fenced && !(planted(NAME) && a.forced) && c.copyNext()`},
	{"a first leader asks all listed nodes", sim.Founded, "takeover.go",
		"c.addPeers()", "if !planted(NAME) { c.addPeers() }"},
	{"a first leader that has failed begins again", sim.Founded, "election.go",
		"(c.resumesFounding())", "(c.resumesFounding() && !planted(NAME))"},
	{"restored files prove nothing", sim.Kept, "evidence.go",
		`case s.Files != m.Files &&`, `case !planted(NAME) && s.Files != m.Files &&`},
	{"a log proves nothing after a power cut", sim.Evident, "evidence.go",
		"unsynced := isOpen", "unsynced := !planted(NAME) && isOpen"},
	{"a promotion needs enough slaves", sim.Kept, "proof.go",
		"case n.silent+n.doubtful > n.acks:", `case !planted(NAME) && n.silent+n.doubtful > n.acks:`},
	{"a fenced slave ends its connection", sim.Fenced, "follower.go",
		"\tc.role, c.link.address,", "if planted(NAME) && c.seen.Linked { return }\nc.role, c.link.address,"},
	{"a fence is saved", sim.Fresh, "fence.go",
		"\n}\n\n// hearInSameTerm",
		"\nif planted(NAME) { c.actions = c.actions[:len(c.actions)-1] }\n}\n\n// hearInSameTerm"},
	{"a member joins with all confirmed records", sim.InSync, "insync.go",
		"case c.haveJoined(change) &&", "case (planted(NAME) || c.haveJoined(change)) &&"},
	{"records wait for each possible set", sim.InSync, "insync.go",
		"\tfor _, members := range sets {", "if planted(NAME) { sets = sets[:1] }\nfor _, members := range sets {"},
	{"an election needs more witnesses than spare members", sim.Kept, "proof.go",
		"nthHighest(MaxSpare(len(a.members))+1,",
		"nthHighest(map[bool]int{false: MaxSpare(len(a.members))}[planted(NAME)]+1,"},
	{"only the last leader vouches alone", sim.Kept, "proof.go",
		"witness.Led.Number == a.lastTerm",
		"(witness.Led.Number == a.lastTerm || planted(NAME) && witness.Led.Number > 0)"},
	{"a set shrinks when its rest has caught up", sim.InSync, "insync.go",
		"return lacking <=", "return planted(NAME) || lacking <="},
	{"a rising number counts at once", sim.Acks, "leader.go",
		"\treturn q\n", "if planted(NAME) && c.config.Elected { q.Acks = c.state.Policy.Acks }\nreturn q\n"},
	{"an answer counts from its question", sim.Fresh, "quorum.go",
		"{ return int64(s.Echo) }", "{ if planted(NAME) { return int64(s.Heard) }; return int64(s.Echo) }"},
	{"a node keeps what it knows as confirmed", sim.Known, "history.go",
		"return h.Confirmed > shared &&", "return !planted(NAME) && h.Confirmed > shared &&"},
	{"an uncompared master begins an epoch", sim.Matching, "leader.go",
		"(compared || alone &&", "(planted(NAME) || compared || alone &&"},
	{"a follower keeps its promise", sim.OneLeader, "follower.go",
		"return c.config.Elected && !p.void", "return !planted(NAME) && c.config.Elected && !p.void"},
	{"a leader ends with the promises that it needs", sim.OneLeader, "quorum.go",
		"\tif promised == Never {",
		"for _, s := range slaves { if planted(NAME) { promised = max(promised, int64(s.Promised)) } }\n" +
			"if promised == Never {"},
	{"a new leader hides what can be replaced", sim.Shown, "leader.go",
		"\tif s.Policy.Confirms {\n", "if !planted(NAME) && s.Policy.Confirms {\n"},
	{"a new leader keeps the number of acks", sim.Acks, "acks.go",
		"\tif a != nil && a.resumes", "if planted(NAME) || a != nil && a.resumes"},
	{"slaves learn a higher default", sim.Default, "defaults.go",
		"if isWelcomed &&", "if !planted(NAME) && isWelcomed &&"},
	{"a promotion needs a master that has waited", sim.Promoted, "proof.go",
		"case a.grant == byOperator && c.may", "case !planted(NAME) && a.grant == byOperator && c.may"},
	{"slaves learn the number that returns", sim.Acks, "restore.go",
		"Reconnect: true", "Reconnect: !planted(NAME)"},
	{"a lowering ends", sim.Restored, "restore.go",
		"if held < t.mark {", "if planted(NAME) || held < t.mark {"},
	{"a master without slaves acknowledges all", sim.Reported, "report.go",
		"; !p.Confirms &&", "; !planted(NAME) && !p.Confirms &&"},
	{"a log proves nothing after a new mount", sim.Evident, "evidence.go",
		"case unsynced && cmp.Or(", "case !planted(NAME) && unsynced && cmp.Or("},
	{"members stay eligible below the minimum", sim.Eligible, "insync.go",
		"staysEligible := ", "staysEligible := !planted(NAME) && "},
	{"flushed members lead after a power cut", sim.Liveness, "evidence.go",
		"&& !s.Flushed ", "&& (planted(NAME) || !s.Flushed) "},
	{"an isolated leader lets others try", sim.Liveness, "handover.go",
		"if hasSuccessor &&", "if !planted(NAME) && hasSuccessor &&"},
	{"an unreachable leader lets others try", sim.Liveness, "handover.go",
		"isFit := r != nil", "isFit := !planted(NAME) && r != nil"},
	{"a slow member leaves the set", sim.Liveness, "insync.go",
		"at = min(at, l.samples[j].at)", "if !planted(NAME) { at = min(at, l.samples[j].at) }"},
	{"a full leader hands over", sim.Liveness, "handover.go",
		"case c.seen.Full:", "case !planted(NAME) && c.seen.Full:"},
	{"a removed node returns after all know it", sim.Kept, "admission.go",
		"c.admitReturn(r.Member); err == nil", "c.admitReturn(r.Member); planted(NAME) || err == nil"},
	{"a master takes up a lost promotion", sim.Convergence, "fence.go",
		"return isIdle &&", "return !planted(NAME) && isIdle &&"},
	{"moved members find each other", sim.Convergence, "election.go",
		"return a.grant == byLease && !a.fenced", "return !planted(NAME) && a.grant == byLease && !a.fenced"},
	{"an inherited set needs all nodes", sim.Admitted, "proof.go",
		"case a.inherited && len(", "case !planted(NAME) && a.inherited && len("},
	{"members of an inherited set join anew", sim.InSync, "insync.go",
		"isNew := c.lead.inherited ||", "isNew := !planted(NAME) && c.lead.inherited ||"},
	{"doubtful members report a loss", sim.Admitted, "loss.go",
		"\treturn c.hasWholeMember()", "return planted(NAME) || c.hasWholeMember()"},
	{"a copy drops its addresses", sim.Apart, "identity.go", "\tif mayBeCopy {", "if mayBeCopy && !planted(NAME) {"},
	{"a copy distrusts its lease", sim.Apart, "copies.go", "\tif isUsable {", "if isUsable || planted(NAME) {"},
	{"a move reports no loss", sim.Admitted, "loss.go",
		"!c.hasLogOfLastTerm():", "(planted(NAME) || !c.hasLogOfLastTerm()):"},
	{"an old copy reports a loss", sim.Admitted, "loss.go",
		"return r.Covered >= max(", "return planted(NAME) || r.Covered >= max("},
	{"two masters become one", sim.Convergence, "leader.go",
		"if !follows && k.name", "if !planted(NAME) && !follows && k.name"},
}

const guardVariable = "WARMLOG_SIM_GUARD"

// The simulator finds a rule broken when one of its guards is removed.
func TestPlantedBugs(t *testing.T) {
	var bugs []planted.Bug
	for _, g := range guards {
		edit := planted.Edit{File: "replication/internal/core/" + g.file, Old: g.old}
		edit.New = strings.ReplaceAll(g.new, "NAME", strconv.Quote(g.name))
		bugs = append(bugs, planted.Bug{
			Name: g.name, Test: "TestRuleHolds", Program: "replication/internal/sim",
			Env: []string{guardVariable + "=" + g.name}, Edits: []planted.Edit{edit},
		})
	}
	planted.Check(t, bugs)
}

// TestRuleHolds searches for a history that breaks the rule of one guard.
func TestRuleHolds(t *testing.T) {
	i := slices.IndexFunc(guards, func(g guard) bool { return g.name == os.Getenv(guardVariable) })
	if i < 0 {
		t.Skip("skipped by design: runs only as the child process of TestPlantedBugs")
	}
	for seed := range max(*histories, manyHistories) {
		if _, err := sim.Run(*first+seed, nil); errors.Is(err, guards[i].rule) {
			t.Fatalf("seed %d: %v", *first+seed, err)
		}
	}
}
