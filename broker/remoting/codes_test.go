package remoting_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/routing"
)

// The broker sends the code of a routing.Answer without a translation.
func TestCodesOfRoutingAreThoseOfRocketMQ(t *testing.T) {
	for name, code := range map[string]struct{ got, want int32 }{
		"Success":              {routing.Success, remoting.Success},
		"SystemError":          {routing.SystemError, remoting.SystemError},
		"SystemBusy":           {routing.SystemBusy, remoting.SystemBusy},
		"PullNotFound":         {routing.PullNotFound, remoting.PullNotFound},
		"PullRetryImmediately": {routing.PullRetryImmediately, remoting.PullRetryImmediately},
		"PullOffsetMoved":      {routing.PullOffsetMoved, remoting.PullOffsetMoved},
	} {
		if code.got != code.want {
			t.Errorf("routing.%s is %d, want %d", name, code.got, code.want)
		}
	}
}
