package router

import (
	"context"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
)

// View is what the status page needs of a node or a broker.
type View struct {
	Router      *Router
	Replication *replication.Node
	Broker      *BrokerView // nil for a node without a broker

	// Topics returns the table of topics. After an error it may be outdated.
	Topics func(context.Context) (*catalog.Topics, error)
	// Workers lists the work queues.
	Workers *workgroups.Lister
}

// BrokerView is what a broker adds to a [View].
type BrokerView struct {
	Cluster, Name string
	// HasConsumer reports whether a member of a group sends heartbeats to this broker.
	HasConsumer func(group string) bool
	// Broadcasts returns the queues that broadcasting groups read, without offsets: their clients keep those.
	Broadcasts func() []progress.Lag
	Draining   func() bool
	// IsSystemTopic reports whether the broker has a topic in its table without being asked.
	IsSystemTopic func(topic string) bool
	Faults        func() []replication.Fault // including those of replication
}

// Find returns the router of a store, or nil if that belongs to no node or broker.
func Find(store *warmlog.Store) *Router {
	r, _ := parts.Of(store).Router.(*Router)
	return r
}

// SetView completes the router before users get its store.
func (r *Router) SetView(v View) { r.view = &v }

// View returns the argument of SetView.
func (r *Router) View() *View { return r.view }
