// Package router decides at one node where a consumer pulls next. It collects what the pure rules of package
// routing need: the roles, logs and settings of the other nodes.
//
// Invariant: a master sends a consumer only to a slave that can serve it, and a slave that cannot returns it within
// seconds. Until then, no node sends a consumer to another one that would move it back. The state is in memory only.
// After a crash the other nodes send it again. Only the store's table of sources is saved.
//
// A consumer must not lose messages that another node still has. So it moves past expired messages only if no source
// and no running node has them, or else the master logs a warning. It must not undo a reset either. So a node keeps a
// consumer until the next node knows of its last move, or until the consumer has waited in vain at a slave for 2 s.
//
// # Files
//
//	pull.go                     the steps of a pull, and the input of the rules
//	marks.go                    what a node may conclude from the mark of a consumer
//	peers.go                    what the other nodes report about themselves
//	detours.go, refusals.go     consumers that a slave could not serve
//	expired.go                  which node serves a pull below the master's log
//	source.go                   which slave the master fetches a backlog from
//	sources.go                  the exchange of the table of sources between the nodes
//	older.go, giveup.go         absent sources, and giving them up
//	reasons.go, verdicts.go     why a group reads from a node, for the status page
//	direct.go                   the same for the groups that read the store without a pull
//
// # Locks
//
// Router.announcing is taken before the locks of refusals, of expiries and of package replication. The other locks are
// held without another one.
package router

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

// Options describe the node of a router.
type Options struct {
	Name          string // in replication
	ClientAddress string
	Zone          string
	NoSlaveRead   bool
	Rules         routing.Rules
	// Brokers returns the nodes that a group reads from, for the fetches of a master. nil: any slave.
	Brokers func(group string) routing.Group
	// IsUnreplicated is set if the node has no option by which it can be connected with another one.
	IsUnreplicated bool
	HasLease       bool

	Store       *warmlog.Store
	Replication *replication.Node
	Offsets     *offsets.Table
	Logger      *slog.Logger
}

// Router routes the pulls of one node. All methods may be called concurrently.
type Router struct {
	options     Options
	id          int64  // configured: see ID
	token       string // see Info.Token
	formerNames []string
	store       *warmlog.Store
	parts       *parts.Parts
	sources     *sources.Table
	replication *replication.Node
	view        *View        // see SetView
	hadOthers   bool         // the store had met another node before it was opened
	diskSize    func() int64 // in bytes, or 0; measured once, because it varies on some file systems

	slaveRead  atomic.Bool // replaces Options.NoSlaveRead
	others     directory
	detours    detours
	expiries   expiries
	doubt      doubt
	verdicts   *verdicts
	announcing sync.Mutex // held by announce, so that an older Info cannot replace a newer one

	skipped, replayed, leftOut warning
}

// New returns a router, and describes its node to the others.
func New(o Options) *Router {
	r := &Router{options: o, id: ID(o.Name), token: rand.Text(), store: o.Store, replication: o.Replication}
	r.verdicts = newVerdicts(time.Now())
	r.expiries = expiries{followed: time.Now(), connected: map[string]time.Time{}}
	r.hadOthers = parts.Of(o.Store).Paths.WasReplicated()
	r.parts = parts.Of(o.Store)
	r.parts.Router = r
	r.formerNames = r.parts.Replication.FormerNames()
	r.parts.Fetcher.SetSlaves(r.parts.Replication.Supplier)
	r.diskSize = sync.OnceValue(func() int64 {
		_, all, _ := o.Store.Disk() // retention reports a failure
		return all
	})
	r.sources = r.parts.Queues.Sources()
	o.Offsets.IsCurrent = r.isCurrent
	r.sources.Join(groupView{r})
	r.SetSlaveRead(!o.NoSlaveRead)
	r.parts.Fetched.SetSource(&source{r: r, slaves: map[string]*supplyState{}})
	return r
}

// SetSlaveRead decides whether consumers are sent to slaves, and may read from this node while it is one. It tells the
// other nodes.
func (r *Router) SetSlaveRead(on bool) {
	r.slaveRead.Store(on)
	r.announce()
}

// aboutPrefix begins the name of the document with the Info of a node. Its configured id follows. The prefix sorts
// before all other documents, so that the Info arrives first.
const aboutPrefix = "about/"

// announce sends the Info of this node to the others, if it has changed.
func (r *Router) announce() {
	r.announcing.Lock()
	defer r.announcing.Unlock()
	info := r.Self()
	info.Start, info.Limits, info.Nodes = parts.Of(r.store).Ends().Min, new(r.limits()), r.sources.List()
	if slave, _ := r.Earlier(); slave.IsKeeper {
		info.KeeperStart = &slave.Start
	}
	info.Refused = r.detours.reported.consumers()
	report := r.verdicts.report()
	info.Verdicts = &report
	text, _ := json.Marshal(info) // cannot fail
	r.replication.SetDocument(replication.Document{Name: aboutPrefix + strconv.FormatInt(r.id, 10), Data: text})
}

// Self returns the settings of this node.
func (r *Router) Self() Info {
	o := &r.options
	return Info{
		Name: o.Name, ClientAddress: o.ClientAddress, Token: r.token,
		Store: r.storeID(), FormerNames: r.formerNames,
		Readable: r.slaveRead.Load(), Zone: o.Zone, Keeps: r.isAble(),
	}
}

// storeID returns the present ID of the store. A copy of another store gets a new one when it connects.
func (r *Router) storeID() string {
	if r.replication == nil { // in tests of the directory
		return ""
	}
	return r.parts.Replication.StoreID()
}

// Refresh lets consumers try their slaves again whose refusals have expired. The master also learns where this log
// begins after retention, and all nodes get the new verdicts.
func (r *Router) Refresh(now time.Time) {
	r.detours.reported.expire(now)
	r.expiries.refresh(now, r.Leads(), r.replication.Others(nil))
	r.refreshSources()
	r.verdicts.tick(now)
	r.noteLoops()
	if len(r.others.known()) > 0 {
		r.verdicts.renewReport()
	}
	r.announce()
}

// Owns reports whether a document belongs to this package.
func Owns(document string) bool {
	return document == LeaderDocument || strings.HasPrefix(document, aboutPrefix)
}

// Receive stores a document of another node: see [Owns].
func (r *Router) Receive(d replication.Document) error {
	if strings.HasPrefix(d.Name, reportPrefix) {
		return r.receiveReport(d)
	}
	defer r.refreshSources()
	return r.receiveInfo(d)
}

func (r *Router) receiveInfo(d replication.Document) error {
	digits, ok := strings.CutPrefix(d.Name, aboutPrefix)
	if !ok {
		return nil // the leader is read from its document
	}
	id, err := strconv.ParseInt(digits, 10, 64)
	if err != nil {
		return fmt.Errorf("id of the node: %w", err)
	}
	var info Info
	if err := json.Unmarshal(d.Data, &info); err != nil {
		return err
	}
	r.others.update(func(all map[int64]Info) {
		all[id] = info
		for _, current := range append(slices.Collect(maps.Values(all)), r.Self()) {
			maps.DeleteFunc(all, func(_ int64, old Info) bool { return current.replaces(&old) })
		}
	})
	return nil
}
