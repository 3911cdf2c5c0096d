package router

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/store/sources"
)

// absentAfter is the silence after which the condition begins. Slaves connect again after each change of the epoch.
const absentAfter = time.Second

// watchSources sets the condition source-absent while a master lacks messages that only silent sources have, while
// corrupt records wait for an absent node, and while another store runs under the name of a source.
func (r *Router) watchSources(ctx context.Context) {
	var absent []sources.Older
	answeredFrom := r.parts.Log.Min() // physical offset
	older := r.sources.Older()
	if !r.replication.IsMaster() {
		older = nil
	}
	r.parts.Fetcher.ForgetSilences(older)
	for _, o := range older {
		if o.Name == "" || !o.Supplies {
			continue
		}
		// The archive has a condition of its own.
		if o.Direct != nil || !r.parts.Fetcher.IsSilent(ctx, o, r.parts.Log.Min(), absentAfter) {
			answeredFrom = min(answeredFrom, o.Start)
		} else if o.IsSource {
			absent = append(absent, o)
		}
	}
	absent = slices.DeleteFunc(absent, func(o sources.Older) bool { return o.Start >= answeredFrom })
	var cause error
	if len(absent) > 0 {
		cause = fmt.Errorf("%w; readers of the log below offset %d wait: start that node, "+
			"or give it up with Node.GiveUpSource if it is lost",
			sources.Absence(absent), answeredFrom)
	} else if unasked := r.absentDonors(); len(unasked) > 0 {
		cause = fmt.Errorf("a node that may have corrupt records intact does not answer: %s; their readers wait: "+
			"start that node, or give it up at the master with Node.GiveUpSource if it is lost", sources.Names(unasked))
	} else if former := r.sources.WithoutName(); len(former) > 0 && r.Leads() {
		// No reader waits yet, but the nodes keep segments for it, and the new store is no source.
		cause = fmt.Errorf("%w; restart that node with its volume, or give the former store up with Node.GiveUpSource",
			sources.Absence(former))
	}
	r.parts.Health.Update(health.SourceAbsent, "", cause)
}

// absentDonors returns the nodes without a connection that may have corrupt records of this log intact.
func (r *Router) absentDonors() []sources.Older {
	if r.parts.Repair == nil {
		return nil
	}
	unasked := r.parts.Repair.Unasked(repair.Anywhere)
	return slices.DeleteFunc(unasked, func(o sources.Older) bool { return o.IsConnected })
}
