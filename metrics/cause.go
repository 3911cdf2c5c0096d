package metrics

import "github.com/warmlog/warmlog/internal/node/router"

// cause is what has decided which node a group reads from, in the words of the page.
type cause string

const (
	byNothing   cause = "" // the group does not read, as far as this node knows
	byPageCache cause = "page cache"
	byDistance  cause = "distance"
	byBacklog   cause = "size of its backlog"
	bySettings  cause = "settings"
	bySlaves    cause = "state of the slaves"
	byMaster    cause = "state of the master"
	byHandover  cause = "reset or fail-over"
	byRequest   cause = "its last request"
	byRetention cause = "retention"
)

// causeOf returns what has decided for a reason.
func causeOf(r router.Reason) cause {
	switch r {
	case router.Resident, router.OnDisk:
		return byPageCache
	case router.WithinThreshold, router.BeyondThreshold:
		return byDistance
	case router.LittleLeft, router.Backlog, router.Waiting, router.CaughtUp, router.Fetched:
		return byBacklog
	case router.SlaveReadOff, router.GroupStays, router.GroupLeaves:
		return bySettings
	case router.NoSlave, router.SlavesRefuse, router.SlavesLack, router.AwaitsKeeper, router.Unserved, router.SlaveGone,
		router.OwnDisk:
		return bySlaves
	case router.Starting, router.NoMaster:
		return byMaster
	case router.Handover, router.SlaveHandover:
		return byHandover
	case router.NothingMatched, router.Popped, router.Failed, router.SlaveFailed:
		return byRequest
	case router.Expired:
		return byRetention
	}
	return byNothing
}
