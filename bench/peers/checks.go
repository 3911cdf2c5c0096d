package main

import (
	"fmt"
	"io"
	"log"
	"slices"
	"strconv"
	"time"
)

const (
	stalls      = 5
	stallLength = time.Second
)

// A check is a strain that three processes of warmlog must bear without an election, and without a failed append.
type check struct {
	name    string
	storage func(use func(disks) error) error
	place   replicaPlace
	strain  func(*processGroup, disks) error
}

// checkResult is what a strain has cost. Under full load, the count of lost records has no meaning.
type checkResult struct {
	outage
	elections int64
}

func (b *bench) checks() []check {
	return []check{
		{"check: full load", b.onLocalDisk, replicaPlace{Subject: ownName, FullLoad: true}, b.keepLoading},
		{"check: all disks stall", b.onVolumes, replicaPlace{Subject: ownName, Rest: b.rest}, b.stallDisks},
	}
}

// checkTable runs each selected check once. One takes long and the other needs root, so only -rows selects them.
func (b *bench) checkTable(out io.Writer) error {
	selected := slices.DeleteFunc(b.checks(), func(c check) bool { return b.rows == nil || !selects(b.rows, c.name) })
	if len(selected) == 0 {
		return nil
	}
	fmt.Fprintln(out, "\n| warmlog | elections | failed | acknowledged | lost | longest pause |")
	fmt.Fprintln(out, "| --- | ---: | ---: | ---: | ---: | ---: |")
	for _, c := range selected {
		r, err := b.runCheck(c)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		if r.failed > 0 {
			log.Printf("%s: the first failed append has returned %q", c.name, r.firstError)
		}
		lost := strconv.Itoa(r.lost)
		if c.place.FullLoad {
			lost = "–"
		}
		fmt.Fprintf(out, "| %s | %d | %d | %d | %s | %s |\n",
			c.name, r.elections, r.failed, r.acknowledged, lost, formatTime(float64(r.pause)))
	}
	return nil
}

func (b *bench) runCheck(c check) (r checkResult, err error) {
	err = c.storage(func(d disks) error {
		g := newProcessGroup(clusterLimit + b.load)
		defer g.close()
		if err := g.start(c.place, d); err != nil {
			return err
		}
		r, err = c.observe(g, d)
		return err
	})
	return r, err
}

// observe counts from the first append on, so that the start of the load is checked too.
func (c check) observe(g *processGroup, d disks) (checkResult, error) {
	if _, err := g.awaitRoles(); err != nil {
		return checkResult{}, err
	}
	before, err := g.epoch()
	if err != nil {
		return checkResult{}, err
	}
	g.ledger.noteFault(time.Now())
	if _, err := g.askAll(startWriters); err != nil {
		return checkResult{}, err
	}
	if err := c.strain(g, d); err != nil {
		return checkResult{}, err
	}
	if err := g.awaitAcknowledgements(recoveredAfter); err != nil {
		return checkResult{}, err
	}
	var stored []int
	if c.place.FullLoad {
		_, err = g.askAll(stopWriters) // retention has deleted most records
	} else {
		stored, err = g.finish()
	}
	if err != nil {
		return checkResult{}, err
	}
	after, err := g.epoch()
	return checkResult{g.ledger.outage(stored), after - before}, err
}

func (b *bench) keepLoading(g *processGroup, _ disks) error { return g.sleep(b.load) }

// stallDisks stalls all volumes at once, several times. It then waits for an election that a timeout could still cause.
func (b *bench) stallDisks(g *processGroup, d disks) error {
	for range stalls {
		if err := g.sleep(b.settlingTime()); err != nil {
			return err
		}
		for _, v := range d.volumes {
			if err := v.Stall(stallLength); err != nil {
				return err
			}
		}
		if err := g.sleep(stallLength); err != nil {
			return err
		}
	}
	return g.sleep(b.watch)
}
