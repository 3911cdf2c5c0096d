package core

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
)

// The master starts once for each of some lists of replicas, and some slaves then follow it. After the last start they
// are silent, and the node n joins with an empty store.
func TestPairAdmitsSlaveAtReplacedAddress(t *testing.T) {
	asEarlierRelease := func(s *State) { s.Partners, s.Names = nil, names("b") }
	for name, row := range map[string]struct {
		starts   string       // "replicas/slaves, …"
		change   func(*State) // before the last start
		admitted bool
	}{
		"replaced":              {"b/b, n/", nil, true},
		"… before a restart":    {"b/b, n/, n/", nil, true},
		"… after a mistake":     {"b/b, x/, b n/, n/", nil, true},
		"… a second time":       {"b/b, c/c, n/", nil, true},
		"… but b has returned":  {"b/b, c/b c, n/", nil, false},
		"… with an upgrade":     {"b/b, n/", asEarlierRelease, true},
		"… after a promotion":   {"m/, n/", func(s *State) { s.Former = "m" }, true},
		"… listed by host name": {"host/b, n/", func(s *State) { s.Names = map[string]string{"host": "b"} }, true},
		"… after a removal":     {"b/b c, n/", func(s *State) { s.Removals.Nodes = []Removed{{Name: "c"}} }, true},
		"added":                 {"b/b, b n/", nil, false},
		"first address":         {"/b, n/", nil, false},
		"one of two":            {"b c/b c, c n/", nil, false},
		"one for two":           {"b c/b c, n/", nil, false},
		"shortened":             {"b n/b n, n/", nil, false},
		"unlisted third node":   {"b/b c, n/", nil, false},
		"unlisted master":       {"b/b, n/", func(s *State) { s.Former = "m" }, false},
		"n is that master":      {"n/, b/", func(s *State) { s.Former = "n" }, false},
		"n has followed":        {"b/b n, n/", nil, false},
		"… under another name":  {"b/b, n/", func(s *State) { s.Slaves["old"], s.Names = "n", names("n") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			var r *rig
			state, starts := masterState(), strings.Split(row.starts, ",")
			for i, start := range starts {
				if i == len(starts)-1 && row.change != nil {
					row.change(&state)
				}
				replicas, slaves, _ := strings.Cut(start, "/")
				r = newRig(t, Config{Master: true, Replicas: strings.Fields(replicas), Acks: 1}, state)
				r.miss("b c m n x host").connect(slaves, 100, 100).step(Closed{})
				state = r.disk
			}
			check(t, "the role", r.role, Leader)
			r.forget().step(Joining{Report{Member: member("n")}})
			check(t, "n is admitted", !slices.Contains(r.did, "refuse"), row.admitted)
			check(t, "force has an effect", r.lead.isDisputed(), !row.admitted)
			notice, _ := r.last["notice"].(Notice)
			check(t, "the risk is logged", notice.Level == slog.LevelWarn, row.admitted)
		})
	}
}

// names returns State.Names for one node.
func names(node string) map[string]string { return map[string]string{node: node} }

func TestPartnersOutlastAFailedSave(t *testing.T) {
	s := masterState()
	s.Names, s.Slaves = names("b"), names("b")
	r := newRig(t, Config{Master: true, Replicas: []string{"n"}, Acks: 1}, s).step(Failed{State: s, Err: errTest})
	check(t, "n replaces b", r.replacesPartner(member("n")), true)
}
