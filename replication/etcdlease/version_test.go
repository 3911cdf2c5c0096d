package etcdlease

import (
	"errors"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
)

func TestValuesOfLaterReleasesAreRefused(t *testing.T) {
	const later = `{"version":2,"id":[],"epoch":"of another type"}`
	for name, k := range map[string]keys{"leader": {leader: entry{later, 1}}, "state": {state: entry{later, 1}}} {
		_, err := k.parse("/p/")
		if !errors.Is(err, warmlog.ErrUnsupported) || !strings.Contains(err.Error(), "/p/"+name+": version 2") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
