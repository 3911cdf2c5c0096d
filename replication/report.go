package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// ask exchanges reports with the node at an address.
func (n *Node) ask(address string, survey int) core.Answered {
	ctx, cancel := context.WithTimeout(n.ctx, n.o.DeadAfter)
	defer cancel()
	report, err := n.askOnce(ctx, address)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		err = fmt.Errorf("%w: %w", core.ErrDown, err)
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("no answer within %v", n.o.DeadAfter)
	}
	var refused error
	if isLastingRefusal(err) {
		refused = err
	}
	n.faults.Observe(fault.Refused, address, refused)
	return core.Answered{Address: address, Survey: survey, Report: report, Err: err}
}

// askOnce asks over one connection.
func (n *Node) askOnce(ctx context.Context, address string) (report core.Report, err error) {
	ours := n.driver.view().report // not newer than the report that is sent
	err = n.connect(ctx, address, func(_ context.Context, l *link) error {
		if _, err := n.introduce(l, toComplete, wantsReport); err != nil {
			return err
		}
		w, err := l.expectWelcome()
		switch {
		case err != nil:
			return err
		case w.Report == nil:
			return fmt.Errorf("%w: a welcome without a report", errWire)
		}
		theirs, err := l.reportIn(w.Report)
		report = *theirs
		return err
	})
	if refused := (*refusal)(nil); errors.As(err, &refused) && refused.Self {
		return ours, nil
	}
	return report, err
}

// expectWelcome returns the welcome of the other node, after its heartbeats.
func (l *link) expectWelcome() (welcome, error) {
	for {
		switch k, b, err := l.in.next(); {
		case err != nil:
			return welcome{}, err
		case k == kindWelcome:
			return decodeWelcome(b)
		case k == kindRefuse:
			return welcome{}, l.refusal(b)
		case k != kindWait:
			return welcome{}, fmt.Errorf("%w: kind %d instead of %d", errWire, k, kindWelcome)
		}
	}
}

// reportIn checks the report of a node to which this one has connected, if there is one. The node has the address that
// was dialled.
func (l *link) reportIn(r *core.Report) (*core.Report, error) {
	if r == nil {
		return nil, nil
	}
	r.Member.Address = l.peer.name
	return r, checkReport(r)
}

// report returns the report of the node that has connected.
func (s *server) report() (core.Report, error) {
	h := &s.them
	var r core.Report
	if h.Report != nil {
		r = *h.Report
	}
	r.Member = core.Member{ID: h.ID, Name: h.Name, Address: s.peer.serves}
	r.Log = core.History{Epochs: h.Epochs, Min: h.Min, End: h.End, Confirmed: min(r.Log.Confirmed, h.End)}
	return r, checkReport(&r)
}

// checkReport returns an error if a report has values that the core must not save.
func checkReport(r *core.Report) error {
	switch {
	case r.Role > core.Leader || r.Evidence > core.Current:
		return fmt.Errorf("%w: a report with the role %d and the evidence %d", errWire, r.Role, r.Evidence)
	case len(r.Aliases) > core.MaxAliases:
		return fmt.Errorf("%w: a report with %d former names", errWire, len(r.Aliases))
	case max(len(r.Member.Name), len(r.Master), len(r.Run)) > maxName:
		return fmt.Errorf("%w: a report with a name or address of more than %d bytes", errWire, maxName)
	}
	return cmp.Or(checkTerms(r.Log.Epochs, r.Term), checkSlaves(r.Slaves), checkRemovals(&r.Removals))
}

// checkTerms returns an error if the last epoch or the term leaves no room for later ones.
func checkTerms(es epochs, t core.Term) error {
	const maxNumber = 1 << 62
	if number := max(es.Last().Number, t.Number); number > maxNumber || len(t.Owner) > maxName {
		return fmt.Errorf("%w: epoch or term %d of %.50q exceeds the limits", errWire, number, t.Owner)
	}
	return nil
}
