package core

// State is what a node saves about its log and its role. Its maps are replaced, and never changed. A saved state
// may lack any field after Slaves.
type State struct {
	// ID identifies the store.
	ID     string `json:"id"`
	Epochs Epochs `json:"epochs"`
	// Own is the ID of the last epoch that this node began.
	Own string `json:"own,omitempty"`
	// Elected: a lease has elected the masters of this group.
	Elected bool `json:"elected,omitempty"`
	// Incomplete is the physical offset up to which an interrupted copy of another log has to continue; 0: none.
	Incomplete int64 `json:"incomplete,omitempty"`
	// Boot identifies the start of the machine since which the log has been open; empty: the node was closed.
	Boot string `json:"boot,omitempty"`

	// A promotion outlasts restarts with the former configuration. Promoted: the node is the master. Master: it is a
	// slave of the node with this address. Former is the address of a master that does not know of the promotion yet.
	Promoted bool   `json:"promoted,omitempty"`
	Master   string `json:"master,omitempty"`
	Former   string `json:"former,omitempty"`
	// Slaves are the addresses of the other slaves of this group, by name.
	Slaves map[string]string `json:"slaves,omitempty"`

	// Foreign is set if Own is an epoch of a RocketMQ master, and the node has not led since. The tool reads it.
	Foreign bool `json:"foreign,omitempty"`
	// Name and Address are those of the last start, and Aliases the former names, the latest one first.
	Name     string   `json:"name,omitempty"`
	Address  string   `json:"address,omitempty"`
	Aliases  []Alias  `json:"aliases,omitempty"`
	Removals Removals `json:"removals,omitzero"`
	// FormerName is the name of the node at Former, if it is known.
	FormerName string `json:"formerName,omitempty"`

	// Names are those of the nodes at the configured addresses, by address. They tell whether two addresses that do not
	// answer belong to one node.
	Names map[string]string `json:"names,omitempty"`
	// Partners are the addresses of the known nodes that are or were the only one in Config.Replicas: see partners.go.
	Partners []string `json:"partners,omitempty"`
	// Term is the latest term that the node knows. It acknowledges nothing for earlier ones. Stood is the last one
	// that it was granted, and Led the last one in which it has led.
	Term  Term `json:"term,omitzero"`
	Stood Term `json:"stood,omitzero"`
	Led   Term `json:"led,omitzero"`
	// Leader is the last master that has welcomed this node, unless that has led since.
	Leader Member `json:"leader,omitzero"`
	// Policy is that of the last master. Confirmed is the end of the records that were confirmed before it.
	Policy    Policy `json:"policy,omitzero"`
	Confirmed int64  `json:"confirmed,omitempty"`
	// Acknowledged is the end of the records for which a master has answered success before it, with or without
	// slaves.
	Acknowledged int64 `json:"acknowledged,omitempty"`
	// Configured is the number of slaves in the options with which this node has led last, unless SetAcks was lower.
	Configured int `json:"configured,omitempty"`
	// Replaced is the number of slaves up to which the options are older than the last change of the group's number. It
	// includes that of a SetAcks, which a program may pass as its options at the next start.
	Replaced int `json:"replaced,omitempty"`
	// AcksEpoch is the epoch that the number in Policy is from, if the node has got other epochs by a copy since.
	AcksEpoch Epoch `json:"acksEpoch,omitzero"`
	// Reached is History.Reached from before the node got the epochs of another log.
	Reached Epoch `json:"reached,omitzero"`

	// Files and Mount are those of the [Machine] on which the log was last known to be whole.
	Files string `json:"files,omitempty"`
	Mount string `json:"mount,omitempty"`
	// Opened is the Mount of the machine on which the node has started last.
	Opened string `json:"opened,omitempty"`
	// Flushed: each record was on disk when this node acknowledged it.
	Flushed bool `json:"flushed,omitempty"`
	// Doubt is why the log may lack records that this node has acknowledged, until it has caught up or led.
	Doubt string `json:"doubt,omitempty"`

	// Copied is set at a copy of a store while its lease may name nodes of the original group: see copies.go.
	Copied bool `json:"copied,omitempty"`
	// FirstEpoch is the epoch that the lease had when a copy first read it, until the node has followed or led.
	FirstEpoch int64 `json:"firstEpoch,omitempty"`
	// Covered is the last term of a lease of which the log had all acknowledged records when the node was closed.
	Covered int64 `json:"covered,omitempty"`
	// Unused are the terms of a lease that the node had requested, and in which it had not led when it was closed.
	Unused Terms `json:"unused,omitzero"`
}

// ownsLastEpoch reports whether this node began the last epoch of its log, or the log has none.
func (s *State) ownsLastEpoch() bool { return s.Own == s.Epochs.Last().ID }

// holdsTerm reports whether this node has led in the latest term that it knows.
func (s *State) holdsTerm() bool { return s.Led == s.Term && s.Term != Term{} }

// Policy tells how a master confirms records.
type Policy struct {
	// Acks is the number of slaves that it waits for at least.
	Acks int `json:"acks,omitempty"`
	// Restore is the higher number that returns when so many slaves are in sync; 0: none.
	Restore int `json:"restore,omitempty"`
	// Changed is set once an operator has changed the number of the group.
	Changed bool `json:"changed,omitempty"`
	// Source is where the number is from.
	Source Source `json:"source,omitempty"`
	// Confirms is set if its high watermark moves only over confirmed records, once it is above the physical offset
	// Shown. After a copy of another log Shown is Never, because nothing is known about the copied records.
	Confirms bool  `json:"confirms,omitempty"`
	Shown    int64 `json:"shown,omitempty"`
	// Cached is set if its log proves nothing once it has lost a record that it has sent. A master that syncs each
	// record sends it before that.
	Cached bool `json:"cached,omitempty"`
}
