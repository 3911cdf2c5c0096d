package core

import (
	"fmt"
	"testing"
)

func TestSlavesConfirmNothingBeforeTheyHaveReachedTheEpoch(t *testing.T) {
	for _, q := range []Quorum{{Acks: 1}, {Acks: 1, Elected: true, Members: 1, Sets: all(members("b"))}} {
		q.From = 100
		for held, want := range map[int64]int64{99: -1, 100: 100, 101: 101} {
			what := fmt.Sprintf("with %d bytes, elected %t", held, q.Elected)
			check(t, what, q.Confirmed([]Slave{{Member: member("b"), Held: held}}), want)
		}
	}
}
