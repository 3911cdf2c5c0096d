// Package groupstate describes a group as one of its brokers or embedded nodes sees it. The command status prints a
// [State]. A broker adds it to its answer to GET_BROKER_HA_STATUS, and a node sends it through package operate.
//
// Invariant: the JSON of a State is also the output of that command, so members are only added.
package groupstate

// Role is that of a broker in its group.
type Role string

// The roles.
const (
	Master Role = "master"
	Slave  Role = "slave"
)

// State is the state of a broker, and of its links with the others.
type State struct {
	Cluster string `json:"cluster"`
	Broker  string `json:"broker"`         // the name that the group shares; empty at an embedded node
	Node    string `json:"node,omitempty"` // its name in replication
	Role    Role   `json:"role"`
	Epoch   int64  `json:"epoch"`
	LogEnd  int64  `json:"logEnd"` // physical offset
	// Accepts is set if it is a master that accepts messages. State says in one line what it does.
	Accepts bool   `json:"accepts"`
	State   string `json:"state"`

	// Acks is the number of slaves that must have a message. RestoreAcks is the number that returns once so many
	// slaves are in sync, or 0.
	Acks        int `json:"acks"`
	RestoreAcks int `json:"restoreAcks,omitempty"`
	// Loss describes the messages that the forced promotion or the election of this master may have lost.
	Loss string `json:"loss,omitempty"`

	Master *Peer  `json:"master,omitempty"` // of a slave
	Slaves []Peer `json:"slaves"`           // of a master

	// Sources are the names of the nodes that keep older messages for the others.
	Sources []string `json:"sources,omitempty"`
	// Archive is nil if the log has none.
	Archive *Archive `json:"archive,omitempty"`

	Faults     []Problem `json:"faults"`
	Conditions []Problem `json:"conditions"`
}

// Peer is another broker of the group. Unknown values are absent.
type Peer struct {
	Node      string `json:"node,omitempty"`
	Address   string `json:"address,omitempty"`   // for clients
	HAAddress string `json:"haAddress,omitempty"` // its end of the connection for the log
	Connected bool   `json:"connected"`
	InSync    *bool  `json:"inSync,omitempty"` // of a slave
	// Behind is the number of bytes of the master's log that the slave of this link lacks, while it is connected.
	Behind *int64 `json:"behindBytes,omitempty"`
}

// Archive is the archive of the log. See warmlog.ArchiveStats for its members.
type Archive struct {
	Bucket     string  `json:"bucket"`
	Objects    int64   `json:"objects"`
	Bytes      int64   `json:"bytes"`
	LagBytes   int64   `json:"lagBytes"`
	LagSeconds float64 `json:"lagSeconds"`
}

// Problem is a lasting fault or a condition. docs/reference/conditions.md lists the names.
type Problem struct {
	Name string `json:"name"`
	Text string `json:"text"` // in one line, beginning with the name
}
