package router

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/replication"
)

// This file connects the store's table of sources with the other nodes. Each node describes its log and lists the
// table in its Info. A source also reports where its queues begin, in a document that changes far less often.

// groupView is a router as a [sources.Group].
type groupView struct{ *Router }

// Own implements [sources.Group].
func (g groupView) Own() sources.Description {
	info := g.Self()
	info.Start, info.Limits = g.parts.Log.Min(), new(g.limits())
	return info.description()
}

// limits returns the limits of this node's retention.
func (r *Router) limits() sources.Limits {
	own := r.parts.Retention.Limits()
	l := sources.Limits{Bytes: own.MaxBytes, Age: own.MaxAge}
	if own.DeleteAbove == 0 {
		return l
	}
	if share := r.diskSize() / 100 * int64(own.DeleteAbove); share > 0 && (l.Bytes == 0 || share < l.Bytes) {
		l.Bytes = share
	}
	return l
}

func (i *Info) description() sources.Description {
	d := sources.Description{Name: i.Name, ID: i.Store, Start: i.Start, Supplies: i.Readable && i.Keeps}
	if i.Limits != nil {
		d.Limits, d.HasLimits = *i.Limits, true
	}
	return d
}

// Present implements [sources.Group].
func (g groupView) Present() sources.Present {
	p := sources.Present{IsMaster: g.replication.IsMaster(), FormerNames: g.formerNames}
	p.IsAlone, p.AwaitsUnknown = p.IsMaster && !g.usesKeepers(), g.awaitsSlaves()
	p.IsUnreplicated = p.IsMaster && g.options.IsUnreplicated
	nodes, master, now := g.replication.Others(nil), Info{}, time.Now()
	if !p.IsMaster { // a master would describe itself, for each pull of older messages
		master = g.Master()
		if len(nodes) == 1 && nodes[0].Connected {
			p.Master = nodes[0].Name
		}
	}
	if g.Leads() {
		p.Written = parts.Of(g.store).Ends().Written
	}
	p.Remembered = g.replication.AbsentSlaves()
	p.HasCorruption = g.parts.Repair != nil && len(g.parts.Repair.List().All()) > 0
	for _, info := range g.others.known() {
		if info.Name == g.options.Name || info.Host != "" {
			continue
		}
		peer := sources.Peer{Description: info.description(), FormerNames: info.FormerNames}
		if i := slices.IndexFunc(nodes, func(n replication.Other) bool { return n.Name == info.Name }); i >= 0 {
			peer.IsConnected, peer.Written = nodes[i].Connected, max(nodes[i].Written, 0)
		}
		if p.IsMaster {
			g.addLink(&peer)
			peer.Serves = info.Readable && info.Keeps && (peer.IsConnected || g.expiries.mayReturn(now, info.Name))
		} else { // only the master knows which slaves run
			peer.Serves = info.Name == master.Name || master.KeeperStart != nil && info.Start == *master.KeeperStart
			peer.Written = 0
		}
		p.Peers = append(p.Peers, peer)
	}
	return p
}

// addLink completes a slave by its last connection with this master. The Info under its name can still be that of
// another store.
func (g groupView) addLink(peer *sources.Peer) {
	link := g.parts.Replication.LastLink(peer.Name)
	peer.Link, peer.ID = link, cmp.Or(link.ID, peer.ID)
	if link.IsPaused {
		peer.IsConnected, peer.Written = true, link.Written
	}
}

// refreshSources passes the Info of the other nodes to the table.
func (r *Router) refreshSources() {
	master := r.Master().Name
	for _, info := range r.others.known() {
		if info.Name != r.options.Name {
			r.sources.Merge(info.Nodes, info.Name == master && r.Follows())
		}
	}
	r.sources.Refresh()
}

// reportPrefix begins the name of the document with the [sources.Report] of a node, whose name follows. Nodes
// pass no document with aboutPrefix to their user, and it sorts after each Info.
const reportPrefix = aboutPrefix + "queues/"

func (r *Router) receiveReport(d replication.Document) error {
	var report sources.Report
	if err := json.Unmarshal(d.Data, &report); err != nil {
		return fmt.Errorf("beginnings of the queues: %w", err)
	}
	r.sources.SetReport(strings.TrimPrefix(d.Name, reportPrefix), report)
	return nil
}

// reported is what the last report of this node depends on.
type reported struct {
	logMin, at int64
	rewind     *rewinds.Rewind
	notBefore  time.Time // the next one
}

// reportShare limits the time that a source spends on reports: each needs the beginning of all queues.
const reportShare = 20

// report sends the beginnings of a source's queues if they have changed, or if a node has deleted the log up to the
// last report and could not use it.
func (r *Router) report(ctx context.Context, last *reported) {
	now := reported{logMin: r.parts.Log.Min(), rewind: r.parts.Queues.LastRewind()}
	isDue := now.logMin != last.logMin || now.rewind != last.rewind || last.at == 0
	for _, n := range r.sources.List() {
		isDue = isDue || n.Start > last.at && n.Start <= r.parts.Queues.Dispatched()
	}
	began := time.Now()
	if !isDue || !r.sources.IsSource() || began.Before(last.notBefore) {
		return
	}
	report, err := r.parts.Queues.Report(ctx)
	if err != nil || report.At == 0 {
		return
	}
	text, _ := json.Marshal(report) // cannot fail
	r.announce()                    // first: the table drops a report if the log then begins earlier than it knows
	r.replication.SetDocument(replication.Document{Name: reportPrefix + r.options.Name, Data: text})
	now.at, now.notBefore = report.At, began.Add(reportShare*time.Since(began))
	*last = now
}

// sourcesInterval is the time between two looks at the sources.
const sourcesInterval = 250 * time.Millisecond

// SourcesLoop reports, watches and saves the sources until ctx ends. Unlike [Router.Refresh] it waits for disks.
func (r *Router) SourcesLoop(ctx context.Context) {
	var last reported
	hasFailed := false
	save := func() {
		err := r.sources.Save()
		if err != nil && !hasFailed && !fsutil.NoSpace(err) { // a full disk has its own condition
			r.options.Logger.Warn("after a restart, readers may skip the messages that only another node has",
				"error", err)
		}
		hasFailed = err != nil
	}
	for wake.Pause(ctx, sourcesInterval) {
		r.report(ctx, &last)
		r.watchSources(ctx)
		save()
	}
	save()
}
