package replication

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// aware is the Majority of a node of release 0.8 that is not bound yet.
const aware core.Majority = 1

func wantTooOld(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, errRefused) || !strings.Contains(err.Error(), core.ErrTooOld.Error()) {
		t.Fatalf("got %v, want the refusal of a node that is too old", err)
	}
}

// wantReported fails unless the status and the log of a node have a fault that names the remedy.
func (p *scriptedPeer) wantReported(n *Node, name string) {
	p.t.Helper()
	faults := n.Status().Faults
	hasRemedy := func(text string) bool { return strings.Contains(text, core.TooOldRemedy) }
	if !slices.ContainsFunc(faults, func(f Fault) bool { return f.Name == name && hasRemedy(f.Cause) }) {
		p.t.Errorf("the faults are %v, want %s with the remedy", faults, name)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	isWarning := func(line string) bool {
		return strings.Contains(line, "WARN") && hasRemedy(line)
	}
	if lines := strings.Split(p.lines.String(), "\n"); !slices.ContainsFunc(lines, isWarning) || len(lines) > 50 {
		p.t.Errorf("the log is %s", &p.lines)
	}
}

// The hellos are those of a promoted node with a later term, which would otherwise replace the master.
func TestMasterRefusesNodesThatAreTooOld(t *testing.T) {
	promoted := &core.Report{Role: core.Candidate, Term: core.Term{Number: 9, Owner: "peer", Promoted: true}}
	for name, h := range map[string]hello{
		"a slave of 0.2":     {versions: versions{Oldest: 4}},
		"a promotion of 0.2": {versions: versions{Oldest: 4}, Purpose: "replace"},
		"a slave of 0.7":     {versions: versions{4, 5}, KnowsArchives: true, Report: promoted},
		"a promotion of 0.7": {
			versions: versions{4, 5}, KnowsArchives: true, Purpose: toComplete, Wants: wantsReport, Report: promoted,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedPeer(t, func(t *testing.T, n *Node, p *scriptedPeer) {
				before := n.state.get()
				h.Epochs, h.End = before.Epochs, n.Status().Written
				for range 12 {
					_, err := p.callAsItIs(h)
					wantTooOld(t, err)
					time.Sleep(refusedRetry)
				}
				if s := n.Status(); !n.IsMaster() || n.state.get().Term != before.Term || len(s.Slaves) > 0 {
					t.Errorf("the master has counted the node: %+v", s)
				}
				p.wantReported(n, "refusing")
			})
		})
	}
}

// The welcome would move the whole log of the slave to quarantine.
func TestSlaveRefusesAMasterThatIsTooOld(t *testing.T) {
	w := welcome{
		Name: "peer", Version: 5, SegmentSize: 4096, Epochs: epochs{{Number: 9, ID: "x", Term: 9, Forced: true}},
		Term: core.Term{Number: 9, Owner: "peer"}, KnowsArchives: true,
	}
	withScriptedPeer(t, func(t *testing.T, n *Node, p *scriptedPeer) {
		epoch, end := n.Epoch(), n.Status().Written
		storetest.Must(t, n.Follow(t.Context(), At(peerAddress)))
		p.answers(func(hello) (welcome, *refusal) { return w, nil })
		time.Sleep(time.Minute)
		if s := n.Status(); n.Epoch() != epoch || s.Written != end {
			t.Errorf("the log has changed: %+v", s)
		}
		if attempts := p.count(toFollow, wantsNothing); attempts > 35 {
			t.Errorf("%d attempts in 70 s", attempts)
		}
		p.wantReported(n, "refused")
		p.mu.Lock()
		defer p.mu.Unlock()
		if !strings.Contains(p.told, core.ErrTooOld.Error()) {
			t.Errorf("the master was told %q", p.told)
		}
	})
}

// The master is silent. With Acks 1, the answer of the other slave would prove that this log is complete.
func TestSlaveThatIsTooOldProvesNothingInAPromotion(t *testing.T) {
	withScriptedPeer(t, func(t *testing.T, n *Node, p *scriptedPeer) {
		st, end := n.state.get(), n.Status().Written
		storetest.Must(t, n.Follow(t.Context(), At("127.0.0.1:3000")))
		slave := func(majority core.Majority) func(hello) (welcome, *refusal) {
			return func(h hello) (welcome, *refusal) {
				report := &core.Report{
					Member: core.Member{Name: "peer"}, Evidence: core.Current, Term: h.Report.Term, Acks: 1,
					Log: core.History{Epochs: st.Epochs, End: end}, Majority: majority,
				}
				return welcome{
					Name: "peer", Version: 5, SegmentSize: 4096, Epochs: st.Epochs, From: end, Shared: end, End: end,
					Report: report, KnowsArchives: true,
				}, nil
			}
		}
		p.answers(slave(0))
		for range 2 {
			err := n.Promote(t.Context(), false)
			if !errors.Is(err, ErrIncomplete) || !strings.Contains(err.Error(), core.TooOldRemedy) {
				t.Fatalf("the promotion: %v", err)
			}
		}
		if copies := p.count(toComplete, wantsDocuments); copies > 0 {
			t.Errorf("%d attempts to copy", copies)
		}

		p.answers(slave(aware))
		storetest.Must(t, n.Promote(t.Context(), false))
	})
}
