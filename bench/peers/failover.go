package main

import (
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"
)

const (
	// defaultSettle is the shortest time for which the writers work before a fault. It lets the master's voter take
	// the lead of the voters, as it has in a group that has run for long.
	defaultSettle = 2 * time.Second
	// defaultWatch outlasts the term and the DeadAfter of warmlog, whose ends could cause a second pause.
	defaultWatch = 6 * time.Second
	// defaultRest gives both subjects about the same load, and leaves them the processor time to react to a fault.
	defaultRest = 20 * time.Millisecond
	// recoveredAfter is the number of acknowledgements which shows that a cluster works again.
	recoveredAfter = 8 * manyWriters
	// maxAttempts limits the clusters that one round starts if their roles change before the fault.
	maxAttempts = 3
)

// A target is the role of the process that a fault hits. The leader takes the appends. The coordinator is the second
// leader that both subjects have: that of warmlog's voters, or of JetStream's meta group.
type target int

const (
	theLeader target = iota
	plainFollower
	coordinatingFollower
)

// A fault is a signal to one of three processes.
type fault struct {
	name   string
	target target
	signal syscall.Signal
}

// diskFailure stands in the place of a signal: the file system of the process refuses all further calls. As a signal,
// 0 has no effect.
const diskFailure syscall.Signal = 0

// roles has the indices of two processes, which may be the same one.
type roles struct{ leader, coordinator int }

// rolesOf fails unless exactly one replica claims each role, and all replicas keep up.
func rolesOf(states []replicaState) (roles, error) {
	var leaders, coordinators []int
	for i, s := range states {
		if s.Leads {
			leaders = append(leaders, i)
		}
		if s.Coordinates {
			coordinators = append(coordinators, i)
		}
	}
	if len(leaders) != 1 || len(coordinators) != 1 || !states[leaders[0]].Whole {
		return roles{}, fmt.Errorf("the cluster is not whole: its replicas report %+v", states)
	}
	return roles{leaders[0], coordinators[0]}, nil
}

// find returns the index of a process that is the target, if there is one.
func (r roles) find(t target) (index int, found bool) {
	switch t {
	case theLeader:
		return r.leader, true
	case coordinatingFollower:
		return r.coordinator, r.coordinator != r.leader
	default:
		followers := slices.DeleteFunc(rand.Perm(replicas), func(i int) bool {
			return i == r.leader || i == r.coordinator
		})
		return followers[0], true
	}
}

// An outage is what a fault has cost the writers in one round.
type outage struct {
	roles                      // at the moment of the fault
	pause                      time.Duration
	acknowledged, failed, lost int
	doubled                    int // surplus copies of records in the log
	firstError                 string
}

var errRolesChanged = errors.New("the roles have changed")

// outages returns a function that runs one round of a fault. It has no result for a subject without replication.
func (b *bench) outages(f fault) func(subject) ([]outage, error) {
	return func(s subject) ([]outage, error) {
		if s.openReplica == nil || f.signal == diskFailure && s.name != ownName {
			return nil, nil
		}
		for attempt := 1; ; attempt++ {
			o, err := b.outage(s, f)
			if errors.Is(err, errRolesChanged) && attempt < maxAttempts {
				log.Printf("%s, %s: %v; starting another cluster", s.name, f.name, err)
				continue
			}
			if o.failed > 0 {
				log.Printf("%s, %s: %d appends have failed, the first with %q", s.name, f.name, o.failed, o.firstError)
			}
			return []outage{o}, err
		}
	}
}

// outage measures a fault at a new cluster.
func (b *bench) outage(s subject, f fault) (o outage, err error) {
	storage := b.onLocalDisk
	if f.signal == diskFailure {
		storage = b.onVolumes
	}
	err = storage(func(d disks) error {
		g := newProcessGroup(clusterLimit)
		defer g.close()
		place := replicaPlace{Subject: s.name, Apart: f.target == coordinatingFollower, Rest: b.rest}
		if err := g.start(place, d); err != nil {
			return err
		}
		o, err = b.inflict(g, f)
		return err
	})
	return o, err
}

func (b *bench) inflict(g *processGroup, f fault) (outage, error) {
	r, victim, err := b.prepare(g, f.target)
	if err != nil {
		return outage{}, err
	}
	if err := g.hit(victim, f.signal); err != nil {
		return outage{}, err
	}
	if f.target != theLeader {
		time.Sleep(b.watch)
	}
	if err := g.awaitAcknowledgements(recoveredAfter); err != nil {
		return outage{}, err
	}
	stored, err := g.finish()
	o := g.ledger.outage(stored)
	o.roles = r
	return o, err
}

// prepare returns when a fault is due: the writers are at work, and the victim has just confirmed its role.
func (b *bench) prepare(g *processGroup, t target) (now roles, victim int, err error) {
	arranged, err := arrange(g, t)
	if err != nil {
		return now, 0, err
	}
	if _, err := g.askAll(startWriters); err != nil {
		return now, 0, err
	}
	if err := g.awaitAcknowledgements(recoveredAfter); err != nil {
		return now, 0, err
	}
	if err := g.sleep(b.settlingTime()); err != nil {
		return now, 0, err
	}
	if now, err = g.awaitRoles(); err != nil {
		return now, 0, err
	}
	victim, found := now.find(t)
	if !found || now.leader != arranged.leader {
		return now, 0, fmt.Errorf("%w, from %+v to %+v", errRolesChanged, arranged, now)
	}
	return now, victim, nil
}

// settlingTime is random, because a pause depends on the time since the last renewal or heartbeat. Both subjects send
// those at least once a second.
func (b *bench) settlingTime() time.Duration { return b.settle + jitter(min(b.settle, time.Second)) }

// arrange lets the leader step down until a process is the target.
func arrange(g *processGroup, t target) (r roles, err error) {
	err = retry(g.ctx, func() (err error) {
		if r, err = g.awaitRoles(); err != nil {
			return err
		}
		if _, found := r.find(t); found {
			return nil
		}
		_, err = g.ask(r.leader, stepDown)
		return errors.Join(errors.New("the leader is also the coordinator"), err)
	})
	return r, err
}
