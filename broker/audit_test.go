package broker

import (
	"regexp"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
)

// A new request with an administrative permission must not stay out of the log by accident.
func TestEachAdministrativeRequestIsAudited(t *testing.T) {
	administrative := regexp.MustCompile(`Create|Update|Delete|super user`)
	changeNothing := []int32{remoting.CleanExpiredQueues, remoting.CleanUnusedTopics, remoting.UpdateStaticTopic}
	for _, row := range requestTypes {
		want := slices.ContainsFunc(row.needs, func(r rule) bool { return administrative.MatchString(r.text) }) &&
			!slices.Contains(changeNothing, row.code)
		if got := audited[row.code] != nil; got != want {
			t.Errorf("%s: audited is %v, want %v", row.name, got, want)
		}
		if want && row.mode&(answersItself|bulky) != 0 {
			t.Errorf("%s has a mode in which it is logged never or twice", row.name)
		}
	}
}
