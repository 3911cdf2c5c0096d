package replication

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication/internal/core"
)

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
		"a slave of 0.5":     {versions: versions{4, 5}, abilities: abilities{Clears: true}, Report: promoted},
		"a promotion of 0.5": {versions: versions{4, 5}, Purpose: toComplete, Wants: wantsReport, Report: promoted},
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

func TestMasterRefusesVersion1(t *testing.T) {
	n := startNode(t, openEmpty(t), Options{})
	l, result := client(t, func(c net.Conn) error { return n.serve(n.ctx, c) })
	discardFrames(l)
	storetest.Must(t, l.send([]byte(greeting)))
	storetest.Must(t, l.sendJSON(kindHello, hello{versions: versions{Oldest: 1}, Name: "slave"}))
	wantTooOld(t, waitfor.Receive(t, "the end of the connection", result))
}

// A master of version 1 does not answer the greeting.
func TestSlaveNamesTheRemedyForAMasterOfVersion1(t *testing.T) {
	n := startNode(t, openEmpty(t), Options{Master: At("")})
	l, result := client(t, func(c net.Conn) error { return n.attach(n.ctx, masterLink(n, c)) })
	_, err := io.ReadFull(l.conn, make([]byte, len(greeting)))
	storetest.Must(t, errors.Join(err, l.conn.Close()))
	err = waitfor.Receive(t, "the end of the connection", result)
	if !strings.Contains(err.Error(), core.TooOldRemedy) {
		t.Error(err)
	}
}

// The welcome of release 0.5 would move the whole log of the slave to quarantine.
func TestSlaveRefusesAMasterThatIsTooOld(t *testing.T) {
	forced := epochs{{Number: 9, ID: "x", Term: 9, Forced: true}}
	for name, c := range map[string]struct {
		welcome welcome
		refusal *refusal
	}{
		"0.2": {refusal: &refusal{Reason: "it uses version 5 of the protocol, this node version 4"}},
		"0.5": {welcome: welcome{
			Name: "peer", Version: 5, SegmentSize: 4096, Epochs: forced, Term: core.Term{Number: 9, Owner: "peer"},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedPeer(t, func(t *testing.T, n *Node, p *scriptedPeer) {
				epoch, end := n.Epoch(), n.Status().Written
				storetest.Must(t, n.Follow(t.Context(), At(peerAddress)))
				p.answers(func(hello) (welcome, *refusal) { return c.welcome, c.refusal })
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
				if c.refusal == nil && !strings.Contains(p.told, core.ErrTooOld.Error()) {
					t.Errorf("the master was told %q", p.told)
				}
			})
		})
	}
}

// The master is silent. With Acks 1, the answer of the other slave would prove that this log is complete.
func TestSlaveThatIsTooOldProvesNothingInAPromotion(t *testing.T) {
	withScriptedPeer(t, func(t *testing.T, n *Node, p *scriptedPeer) {
		st, end := n.state.get(), n.Status().Written
		storetest.Must(t, n.Follow(t.Context(), At("127.0.0.1:3000")))
		slave := func(isUpgraded bool) func(hello) (welcome, *refusal) {
			return func(h hello) (welcome, *refusal) {
				report := &core.Report{
					Member: core.Member{Name: "peer"}, Evidence: core.Current, Term: h.Report.Term, Acks: 1,
					Log: core.History{Epochs: st.Epochs, End: end},
				}
				return welcome{
					Name: "peer", Version: 5, SegmentSize: 4096, Epochs: st.Epochs, From: end, Shared: end, End: end,
					Report: report, KnowsArchives: isUpgraded && h.Wants != wantsReport, // as at release 0.7
				}, nil
			}
		}
		p.answers(slave(false))
		for range 2 {
			err := n.Promote(t.Context(), false)
			if !errors.Is(err, ErrIncomplete) || !strings.Contains(err.Error(), core.TooOldRemedy) {
				t.Fatalf("the promotion: %v", err)
			}
		}
		if copies := p.count(toComplete, wantsDocuments); copies != 1 {
			t.Errorf("%d attempts to copy", copies)
		}

		p.answers(slave(true))
		_, err := p.call(hello{Purpose: toComplete, Wants: wantsReport})
		storetest.Must(t, errors.Join(err, n.Promote(t.Context(), false)))
	})
}
