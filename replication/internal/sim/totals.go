package sim

import "time"

// Rare is a state that few histories reach. A run that misses one shows nothing about it.
type Rare string

// The rare states.
const (
	lateLog           Rare = "a node leads with a log that begins above 0"
	expiredLog        Rare = "a node leads with a log whose records have all expired"
	slaveRestarts     Rare = "a slave starts over"
	copyRestarts      Rare = "a candidate starts over"
	oldBackup         Rare = "a backup ends below the oldest record of another node"
	remounted         Rare = "a volume has lost confirmed records without a reboot"
	otherAcks         Rare = "a leader waits for more slaves than its options ask for"
	inheritedRead     Rare = "a new leader shows a record for which no producer has got a success"
	acksRaised        Rare = "a master raises the number of acks"
	acksLowered       Rare = "a master lowers the number of acks"
	acksRestored      Rare = "a master ends a temporary lowering"
	inheritedLowering Rare = "a temporary lowering outlasts the process that has begun it"
	reportedLoss      Rare = "a node reports the loss of records that it has acknowledged"
	demoted           Rare = "a master is told to follow"
	olderTerm         Rare = "a slave refuses an older term"
	byPromises        Rare = "a leader accepts messages by promises alone"
	brokenPromise     Rare = "a node begins an epoch while a member is still promised to the former leader"
	movedLeader       Rare = "a node is elected as a member with another name"
	reclaimed         Rare = "a master learns of its own promotion from another node"
	removedNode       Rare = "a node is removed"
	staleSet          Rare = "a leader replaces an inherited set that was out of date"
	electionLoses     Rare = "an election reports a loss that has happened"
	spareMember       Rare = "a record is confirmed while a member lacks it"
	laggingWinner     Rare = "a node that lacks a confirmed record gets the lease"
	movedGroup        Rare = "an elected group is closed, and goes on with copies of its stores"
	emptyFounder      Rare = "a node with an empty disk founds a group whose other nodes have records"
)

// RareStates lists them.
var RareStates = []Rare{
	lateLog, expiredLog, slaveRestarts, copyRestarts, oldBackup, remounted, otherAcks, inheritedRead,
	acksRaised, acksLowered, acksRestored, inheritedLowering, reportedLoss, demoted,
	olderTerm, byPromises, brokenPromise, movedLeader, reclaimed, removedNode, staleSet, electionLoses, movedGroup,
	spareMember, laggingWinner, emptyFounder,
}

// Totals count what histories have done.
type Totals struct {
	Histories, Steps, Faults, Confirmed, Epochs int64
	// Unaided is the number of histories in which writes resumed without force while nodes stayed faulty.
	Unaided int64
	Time    time.Duration
	// Reached is the number of histories that have reached each rare state.
	Reached map[Rare]int64
}

// Add adds other totals.
func (t *Totals) Add(other Totals) {
	t.Histories += other.Histories
	t.Steps += other.Steps
	t.Faults += other.Faults
	t.Confirmed += other.Confirmed
	t.Epochs += other.Epochs
	t.Unaided += other.Unaided
	t.Time += other.Time
	if t.Reached == nil {
		t.Reached = map[Rare]int64{}
	}
	for state, count := range other.Reached {
		t.Reached[state] += count
	}
}

// reach records that the history has reached a rare state, if a condition holds.
func (w *world) reach(state Rare, condition bool) {
	if condition {
		w.totals.Reached[state] = 1
	}
}
