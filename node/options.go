package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/replication"
)

// Options configure a node. The zero value of each field selects its default. The zero Options are a node alone.
type Options struct {
	// ClientAddress is where clients reach this node, in a form that they understand. The other nodes name it in their
	// answers. It is required unless the node is alone.
	ClientAddress string
	// Zone is the location of this node. Consumers prefer a slave in their own zone: see [PullRequest].
	Zone string
	// NoSlaveRead keeps consumers at the master, and refuses their pulls while this node is a slave.
	NoSlaveRead bool

	// Store configures the store. The node sets Role. Retention.Readers is extended by the groups with offsets, so
	// Retention.KeepUnread keeps their unread messages.
	Store warmlog.Options
	// Replication connects the nodes. The default of Name is ClientAddress. Received gets only your own documents.
	// Their names must not be "leader", or begin with "about/" or "offsets/".
	Replication replication.Options

	// SaveInterval is the time between saves of the offsets. 0: 5 s. Resets and Close save them at once.
	SaveInterval time.Duration
	// MaxOffsetBytes limits the offsets of all groups, as JSON. 0: 8 MiB, enough for 80,000 pairs of a group and a
	// queue, or more. The tables of all nodes together must stay below 256 MiB: see [Status].OffsetsUnshared.
	MaxOffsetBytes int

	// RoleChanged is called with the first state of the node, and whenever its role, epoch or master changes. Calls
	// come one by one from a goroutine of the node, and can begin before Open returns. A state that lasts only a moment
	// may be omitted. RoleChanged must not close the node.
	RoleChanged func(State)
	// Logger receives messages for the operator, and is the default of Store.Logger and Replication.Logger. By default
	// nothing is logged.
	Logger *slog.Logger
}

const (
	defaultSaveInterval   = 5 * time.Second
	defaultMaxOffsetBytes = 8 << 20
)

// withDefaults returns a copy with the defaults filled in, or an error that lists all invalid fields.
func (o Options) withDefaults() (Options, error) {
	var faults []error
	r := &o.Replication
	if o.ClientAddress == "" && (r.Listen != "" || r.Master != nil || r.Lease != nil) {
		faults = append(faults, errors.New("Options.ClientAddress is empty, but the node is not alone"))
	}
	if o.Store.ReadOnly {
		faults = append(faults, errors.New("Options.Store.ReadOnly is set, but a node writes its store"))
	}
	if o.SaveInterval < 0 {
		faults = append(faults, fmt.Errorf("Options.SaveInterval is %v, must not be negative", o.SaveInterval))
	}
	if o.MaxOffsetBytes < 0 {
		faults = append(faults, fmt.Errorf("Options.MaxOffsetBytes is %d, must not be negative", o.MaxOffsetBytes))
	}
	if r.Name == "" {
		host, _ := os.Hostname() // a node alone needs no particular name
		r.Name = cmp.Or(o.ClientAddress, host, "node")
	}
	o.SaveInterval = cmp.Or(o.SaveInterval, defaultSaveInterval)
	o.MaxOffsetBytes = cmp.Or(o.MaxOffsetBytes, defaultMaxOffsetBytes)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Store.Logger = cmp.Or(o.Store.Logger, o.Logger)
	o.Store.Role = getmessage.Slave // until replication makes it a master
	r.Logger = cmp.Or(r.Logger, o.Logger)
	return o, errors.Join(faults...)
}

// keepsOwnLog reports whether the node begins to lead without a copy of another node's log.
func (o Options) keepsOwnLog() bool {
	r := &o.Replication
	return r.Master == nil && len(r.Replicas) == 0 && r.Lease == nil
}
