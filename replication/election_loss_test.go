package replication_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
)

// wantPossibleLoss checks that the status of a master reports a loss with a text, or none if that is empty.
func (m *machine) wantPossibleLoss(text string) {
	m.g.t.Helper()
	if loss := m.node.Status().Loss; !strings.Contains(loss, text) || text == "" && loss != "" {
		m.g.t.Errorf("%s reports the loss %q, want %q", m.name, loss, text)
	}
}

func TestElectionReportsOnlyALossThatItCannotRuleOut(t *testing.T) {
	for name, row := range map[string]struct {
		durability warmlog.Durability
		fault      func(*machine)
		victims    int
		loss       string
	}{
		"power cut of all":          {warmlog.Written, (*machine).cutPower, 3, "the machine was restarted"},
		"power cut of all, flushed": {warmlog.Flushed, (*machine).cutPower, 3, ""},
		"power cut of the master":   {warmlog.Written, (*machine).cutPower, 1, ""},
		"kill of all":               {warmlog.Written, (*machine).kill, 3, ""},
		"stop of all":               {warmlog.Written, (*machine).stop, 3, ""},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1, durability: row.durability})
			accepting(g.members...).wantPossibleLoss("")
			for _, m := range g.members[:row.victims] {
				row.fault(m)
			}
			for _, m := range g.members[:row.victims] {
				m.start()
			}
			g.await("a master", func() bool { return accepting(g.members...) != nil })
			accepting(g.members...).wantPossibleLoss(row.loss)
			if logs := strings.Contains(g.log.String(), "cannot rule out a loss"); logs != (row.loss != "") {
				t.Errorf("the log reports a loss: %t", logs)
			}
		}))
	}
}
