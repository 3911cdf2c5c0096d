package router

import (
	"context"

	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/internal/node/workgroups"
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

// Access is embedded in the node and in the broker. It adds no exported name to them.
type Access struct{ view View }

// NewAccess returns the access to a view.
func NewAccess(v View) Access { return Access{v} }

func (a *Access) nodeView() *View { return &a.view }

// Viewer is a *node.Node or a *broker.Broker.
type Viewer interface{ nodeView() *View }

// ViewOf returns the view of a node or a broker.
func ViewOf(v Viewer) *View { return v.nodeView() }
