package main

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// maxDowntime limits the random time for which a killed process stays away. So it returns during some elections,
	// and after others.
	maxDowntime = 500 * time.Millisecond
	// killLimit is the time that each kill adds to the limit of the run.
	killLimit = 10 * time.Second
)

// killResult is what all kills of a run have cost.
type killResult struct {
	outage
	masters int // kills that have hit the master
}

// killTable prints the result of the kills. It fails if they have cost more than time.
func (b *bench) killTable(out io.Writer) error {
	r, err := b.runKills()
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "| kills | of the master | acknowledged | failed | lost | doubled | longest pause |")
	fmt.Fprintln(out, "| ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	fmt.Fprintf(out, "| %d | %d | %d | %d | %d | %d | %s |\n",
		b.kills, r.masters, r.acknowledged, r.failed, r.lost, r.doubled, formatTime(float64(r.pause)))
	return r.check()
}

func (r killResult) check() error {
	if r.failed > 0 {
		return fmt.Errorf("%d appends have failed, the first with %q", r.failed, r.firstError)
	}
	if r.lost > 0 || r.doubled > 0 {
		return fmt.Errorf("%d records are lost, and %d are doubled", r.lost, r.doubled)
	}
	return nil
}

func (b *bench) runKills() (r killResult, err error) {
	err = b.onLocalDisk(func(d disks) error {
		g := newProcessGroup(clusterLimit + time.Duration(b.kills)*killLimit)
		defer g.close()
		if err := g.start(replicaPlace{Subject: ownName, Rest: b.rest, Service: &servicePlan{}}, d); err != nil {
			return err
		}
		if _, err := g.awaitRoles(); err != nil {
			return err
		}
		g.ledger.noteFault(time.Now())
		if _, err := g.askAll(writeAnywhere); err != nil {
			return err
		}
		if err := g.awaitAcknowledgements(recoveredAfter); err != nil {
			return err
		}
		for kill := range b.kills {
			wasMaster, err := killOne(g)
			if err != nil {
				return fmt.Errorf("kill %d: %w", kill+1, err)
			}
			if wasMaster {
				r.masters++
			}
		}
		stored, err := commonLog(g)
		r.outage = g.ledger.outage(stored)
		return err
	})
	return r, err
}

// killOne kills and restarts a random process, whose writers begin at once. It waits only until appends succeed again,
// so the next kill can come while the node still catches up.
func killOne(g *processGroup) (wasMaster bool, err error) {
	victim := rand.N(replicas)
	before, err := g.ask(victim, tellState)
	if err != nil {
		return false, err
	}
	if err := g.restart(victim, jitter(maxDowntime)); err != nil {
		return false, err
	}
	if _, err := g.ask(victim, writeAnywhere); err != nil {
		return false, err
	}
	return before.State.Leads, g.awaitAcknowledgements(recoveredAfter)
}

// commonLog stops the writers, and returns the numbers of the records. It fails unless all replicas have the same ones.
func commonLog(g *processGroup) (stored []int, err error) {
	if _, err := g.askAll(stopWriters); err != nil {
		return nil, err
	}
	for i := range replicas {
		a, err := g.ask(i, listRecords)
		if err != nil {
			return nil, err
		}
		if i > 0 && !slices.Equal(a.Stored, stored) {
			return nil, fmt.Errorf("the %d records of replica %d differ from the %d of replica 0",
				len(a.Stored), i, len(stored))
		}
		stored = a.Stored
	}
	return stored, nil
}
