package schedule_test

import (
	"testing"

	"github.com/warmlog/warmlog"
)

// A wrong reading undoes the step that has moved the timer. The clock is right again before the timer is delivered.
func TestTimerMovesAgainAfterAWrongClockHasUndoneItsStep(t *testing.T) {
	n := start(t, warmlog.Options{})
	n.seconds.Store(90 * day)
	id := n.at(90*day+hour, "first")
	n.expect(0, 0)
	n.seconds.Store(90*day + 100)
	_, err := n.Message(ctx, id)
	must(t, err)
	n.expect(0, 0)
	n.expect(hour-1, 0)
	n.expect(hour, 0, "first")
}
