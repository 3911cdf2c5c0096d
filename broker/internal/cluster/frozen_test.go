package cluster

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/internal/naming"
)

func TestExpiryOfASlaveFollowsDeadAfterWithinLimits(t *testing.T) {
	for deadAfter, want := range map[time.Duration]time.Duration{
		100 * time.Millisecond: minSlaveExpiry, 5 * time.Second: 15 * time.Second, math.MaxInt64: naming.Expiry,
	} {
		if got := slaveExpiry(deadAfter); got != want {
			t.Errorf("with %v the expiry is %v, want %v", deadAfter, got, want)
		}
	}
}

func TestSlaveIsLostOnceForEachLongAbsence(t *testing.T) {
	const links = "+--+-------+---" // at each check
	away := absences{}
	var lostAt []int
	for i, link := range links {
		for _, address := range away.check(map[string]bool{"slave": link == '+', "other": true}, 3*connectionCheck) {
			if lostAt = append(lostAt, i); address != "slave" {
				t.Errorf("check %d loses %s", i, address)
			}
		}
	}
	if want := []int{6, 14}; !slices.Equal(lostAt, want) {
		t.Errorf("the slave is lost at the checks %v, want %v", lostAt, want)
	}
}
