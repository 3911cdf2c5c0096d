package core

import (
	"strings"
	"testing"
)

func TestMemberIsASuccessorOnlyWithTheConfirmedLog(t *testing.T) {
	for name, row := range map[string]struct {
		*rig
		lagging string
		lacks   bool
	}{
		"all in sync":        {newLeader(t), "", false},
		"records under way":  {newBusyLeader(t), "", false},
		"none connected":     {newLeader(t).connect(""), "b c", true},
		"back without a log": {newPairLeader(t).connect("b", 50), "b", true},
		"alone":              {newLoneLeader(t), "", true},
		"a static master":    {newMaster(t), "", false},
		"a follower":         {newMember(t, "a m"), "", false},
	} {
		check(t, name+": lagging", strings.Join(row.Report().Lagging, " "), row.lagging)
		check(t, name+": lacks a successor", row.Status().LacksSuccessor, row.lacks)
	}
}
