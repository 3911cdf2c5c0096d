package replication

import (
	"cmp"
	"slices"
	"time"
)

// Status is the state of a node. Unknown values are absent.
type Status struct {
	Cluster string `json:"cluster"`
	Name    string `json:"name"`
	Role    string `json:"role"`              // "master" or "slave"
	Address string `json:"address,omitempty"` // on which it listens for slaves
	// State describes in one line what the node does.
	State string `json:"state"`
	Epoch int64  `json:"epoch"`
	// Accepts is set if the node is a master, replication lets it accept messages, and its store has not failed.
	// Otherwise State has the reason. It stays set on a full disk, where the master still takes trims and deletions.
	Accepts bool `json:"accepts"`
	// Refusal is the lasting reason for which a master refuses the messages of producers, including a full disk. It is
	// known before a producer sends, and /healthz has status 503 while it is set. State then has the same text.
	Refusal string `json:"refusal,omitempty"`
	// Acks is the result of [Node.Acks].
	Acks int `json:"acks,omitempty"`
	// RestoreAcks is the number that returns by itself after [Node.LowerAcks]; 0: none.
	RestoreAcks int `json:"restoreAcks,omitempty"`
	// InSync are the names of the nodes that keep up with a master, including its own, in ascending order. With a lease
	// an append waits for all of them, otherwise for Options.Acks slaves among them.
	InSync []string `json:"inSync,omitempty"`
	// Written and Visible are the end and the high watermark of this node's log, as physical offsets.
	Written int64 `json:"written"`
	Visible int64 `json:"visible"`
	// Incomplete is the physical offset up to which an interrupted copy of another log has to continue.
	Incomplete int64 `json:"incomplete,omitempty"`
	// Loss describes the acknowledged messages that may have been lost when this node became the master. It is set
	// after a forced promotion, and after an election in which no log was certain to be complete, as after a power cut
	// of all nodes. It lasts until the node is restarted or replaced, or is elected again. After the stores of all
	// nodes were copied, it is set unless the last master had been closed before. If the lease is a copy from the same
	// time, the nodes cannot know of the messages that their originals have accepted since.
	Loss string `json:"loss,omitempty"`
	// Confirmed is the physical offset up to which at least Options.Acks slaves have the master's log.
	Confirmed *int64 `json:"confirmed,omitempty"`

	Slaves []Slave `json:"slaves,omitempty"` // of a master, by name
	Master *Link   `json:"master,omitempty"` // of a slave; a lost master stays here while the slave asks other nodes
	// Removed are the nodes that [Node.Remove] has removed, in ascending order. An unknown name is an address.
	Removed []string `json:"removed,omitempty"`
	// Behind is the number of bytes that a slave lacks of the master's visible log, if the protocol reports
	// it. It is unknown without a connection.
	Behind *int64 `json:"behindBytes,omitempty"`

	// Faults are the lasting faults that this node knows of, by name and subject. It may still serve.
	Faults []Fault `json:"faults,omitempty"`

	Counters Counters `json:"counters"`
}

// Counters count events since the start of the node.
type Counters struct {
	Refused int64 `json:"refused"` // refused connections
	Broken  int64 `json:"broken"`  // connections that ended with an errWire
	Late    int64 `json:"late"`    // appends that ended with [ErrNotHeld]
	// Repaired counts the corrupt parts of the log that were replaced by the bytes of a replica, since the store was
	// opened.
	Repaired int64 `json:"repaired"`
}

// Slave is the state of a slave, as the master knows it.
type Slave struct {
	Name     string `json:"name"` // its address, for RocketMQ's slaves
	Protocol string `json:"protocol"`
	Link
	// Written and Flushed are the physical offsets up to which it has the log, in memory and on disk. Behind is the
	// rest of the log, in bytes. All three follow from its last acknowledgement, so they do not tell what a slave has
	// that is not connected.
	Written *int64 `json:"written,omitempty"`
	Flushed *int64 `json:"flushed,omitempty"`
	Behind  *int64 `json:"behindBytes,omitempty"`
	// Complete: it has the whole log. Eligible: appends can wait for it, because it is at most Options.MaxBehind bytes
	// behind.
	Complete bool `json:"complete"`
	Eligible bool `json:"eligible"`
}

// Link is the state of a connection, or the reason why there is none.
type Link struct {
	Name      string    `json:"name,omitempty"`    // of the master
	Address   string    `json:"address,omitempty"` // of the other node
	Connected bool      `json:"connected"`         // the other node has answered, and the connection has not ended
	State     string    `json:"state"`             // a description in one line
	Heard     time.Time `json:"heard"`             // time of the last message from the other node
	Bytes     int64     `json:"bytes"`             // bytes of the log that were sent or received
}

// Status returns the current state.
func (n *Node) Status() Status {
	ends, st, view := n.log.Ends(), n.state.get(), n.driver.view()
	s := Status{
		Cluster: n.o.Cluster, Name: n.o.Name, Role: "slave", Epoch: st.Epochs.Last().Number,
		Written: ends.Written, Visible: ends.Visible, Incomplete: st.Incomplete,
		Acks: view.Acks, RestoreAcks: view.Restore, Removed: st.Removals.Labels(),
		Counters: Counters{
			Refused: n.counters.refused.Load(), Broken: n.counters.broken.Load(), Late: n.counters.late.Load(),
			Repaired: n.repairs.store.Patches(),
		},
	}
	for _, f := range n.faults.Lasting() {
		s.Faults = append(s.Faults, Fault(f))
	}
	if a := n.Address(); a != nil {
		s.Address = a.String()
	}
	if n.leading.Load() {
		s.Role = "master"
		s.Loss = n.driver.view().Loss
		n.master.status(&s)
		return s
	}
	last := n.following.Load()
	master := last.master()
	link := master.link()
	link.State = last.link().State // of the latest attempt
	s.State, s.Master = cmp.Or(link.State, "looks for its master"), &link
	if waiting := n.driver.view().Waiting; waiting != "" {
		s.State = "takes over: " + waiting
	} else if err := n.whyNoElection(); err != nil && !link.Connected {
		s.State += "; " + err.Error()
	}
	if to := master.written.Load(); to >= 0 && link.Connected {
		behind := max(0, to-ends.Written)
		s.Behind = &behind
	}
	return s
}

// status adds what only a master knows.
func (m *master) status(s *Status) {
	monitor := m.n.log.Health
	stopped := cmp.Or(monitor.Failure(), m.admit())
	s.State, s.Accepts = "accepts messages", stopped == nil
	if err := cmp.Or(stopped, monitor.Refusal()); err != nil {
		s.State, s.Refusal = err.Error(), err.Error()
	}
	if at := m.confirmed.Load(); m.acks() > 0 && at >= 0 && at != never {
		s.Confirmed = &at
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		s.Slaves = append(s.Slaves, p.slave(s.Written, m.waitsFor(p, s.Written)))
	}
	s.InSync = []string{s.Name}
	for _, slave := range s.Slaves {
		if slave.Eligible {
			s.InSync = append(s.InSync, slave.Name)
		}
	}
	slices.Sort(s.InSync)
	if m.n.o.Lease != nil {
		s.InSync = slices.Clone(m.n.driver.view().InSync)
	}
	slices.SortFunc(s.Slaves, func(a, b Slave) int { return cmp.Compare(a.Name, b.Name) })
}

// Other is another node of the group, as far as a pull needs it.
type Other struct {
	Name string // its address for slaves that use RocketMQ's protocol; empty for a master that is not known yet
	// Connected is set while there is a connection on which the other node has answered.
	Connected bool
	// Written is the physical offset up to which a slave has the log, or a master shows it; -1: unknown.
	Written int64
}

// Others appends the nodes that this one is or was last connected with: the slaves of a master, in no order,
// or the master of a slave. It is cheaper than [Node.Status]: it does not wait for the disk, and allocates
// nothing if all has capacity.
func (n *Node) Others(all []Other) []Other {
	if !n.leading.Load() {
		p := n.following.Load().master()
		return append(all, Other{p.link().Name, p.isConnected(), p.written.Load()})
	}
	m := &n.master
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if !p.gone.Load() {
			all = append(all, Other{p.name, true, p.written.Load()})
		}
	}
	return all
}
