package main

import (
	"testing"
)

func TestCheckCountsAnElection(t *testing.T) {
	b := bench{dir: t.TempDir()}
	c := b.checks()[0]
	c.strain = func(g *processGroup, _ disks) error {
		if err := g.awaitAcknowledgements(recoveredAfter); err != nil {
			return err
		}
		r, err := g.awaitRoles()
		if err == nil {
			_, err = g.ask(r.leader, stepDown)
		}
		return err
	}
	r, err := b.runCheck(c)
	if err != nil || r.elections < 1 || r.acknowledged < 2*recoveredAfter {
		t.Errorf("a hand-over under full load has the result %+v, and the error %v", r, err)
	}
}
