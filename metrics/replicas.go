package metrics

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog/replication"
)

const (
	// A slave is far behind if it lacks more than farBytes, or a record that is older than farAge.
	farBytes = 64 << 20
	farAge   = 10 * time.Second
	// replacedAfter is the time after which a slave that is away no longer counts, if another one is connected.
	replacedAfter = time.Hour
)

// replicaProblems returns a line for each replica that is away or far behind.
func (c *collector) replicaProblems() []string {
	if c.node == nil {
		return nil
	}
	lines := linkProblems(c.node.Status(), time.Now(), c.ageAt)
	absent := c.node.AbsentSlaves()
	for _, name := range absent[:min(len(absent), maxPeers)] {
		lines = append(lines, "replication: slave "+name+" has not connected with this master")
	}
	return lines
}

// lacksMaster reports whether the node is a slave that follows no master. It then knows neither the ends of the queues
// nor the commits at the master.
func (c *collector) lacksMaster() bool {
	if c.node == nil {
		return false
	}
	link := c.node.Status().Master
	return link != nil && (!link.Connected || !strings.HasPrefix(link.State, "follows"))
}

// linkProblems returns a line for each link that is down, and for each slave that is far behind. ageAt returns the age
// of the record at a physical offset, or 0.
func linkProblems(st replication.Status, now time.Time, ageAt func(int64) time.Duration) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, "replication: "+fmt.Sprintf(format, args...)) }
	if st.Master != nil {
		if !st.Master.Connected {
			add("this slave has no connection with a master: %s", st.State)
		} else if st.Behind != nil && *st.Behind > farBytes {
			add("this slave is far behind: it lacks %d bytes", *st.Behind)
		}
		return lines
	}
	hasSlave := slices.ContainsFunc(st.Slaves, func(s replication.Slave) bool { return s.Connected })
	for _, s := range st.Slaves[:min(len(st.Slaves), maxPeers)] {
		switch away := now.Sub(s.Heard); {
		case !s.Connected && hasSlave && away > replacedAfter:
		case !s.Connected:
			add("slave %s is disconnected; its last message came %v ago", s.Name, away.Round(time.Second))
		case s.Behind == nil || *s.Behind == 0:
		case *s.Behind > farBytes, !s.Eligible && s.Protocol != replication.RocketMQ.String(),
			ageAt(*s.Written) > farAge:
			add("slave %s is far behind: it lacks %d bytes", s.Name, *s.Behind)
		}
	}
	return lines
}

// ageAt returns the age of the record at a physical offset, or 0 if none can be read there.
func (c *collector) ageAt(physical int64) time.Duration {
	record, _, err := c.store.Record(physical, nil)
	if err != nil {
		return 0
	}
	return c.store.Now().Sub(time.UnixMilli(record.StoreTimestamp()))
}
