//lint:file-ignore SA1019 this is a program of release 0.1

//nolint:staticcheck // likewise
package broker_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/remoting"
	"github.com/warmlog/warmlog/routing"
)

func TestOptionsAcceptTheTypesOfTheDeprecatedPackages(t *testing.T) {
	t.Parallel()
	o := broker.Options{Remoting: remoting.Options{MaxFrame: 1 << 16}, Rules: routing.RocketMQ}
	o.Store.Policy, o.Store.Memory.Bytes = getmessage.Distance, 1000
	c := connect(t, open(t, o))
	for range 40 {
		c.send("Orders", 0, strings.Repeat("x", 1000))
	}
	if a := c.pull("billing", "Orders", 0, 0, 0); field(t, a, "suggestWhichBrokerId") != routing.AnySlave {
		t.Errorf("RocketMQ's rules suggest a slave although there is none; the answer is %+v", a.Fields)
	}
	if _, err := c.conn.Call(t.Context(), &remoting.Command{Body: make([]byte, 1<<17)}); err == nil {
		t.Error("a frame above MaxFrame was answered")
	}
}

func TestDeprecatedSettersOfOptionsForward(t *testing.T) {
	given, written := config.Given{"permission"}, config.Properties{{Key: "retention", Value: "12h"}}
	var got, want broker.Options
	got.SetGiven(given)
	got.SetAsWritten(written)
	private.Of(&want).SetGiven(given)
	private.Of(&want).SetAsWritten(written)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
