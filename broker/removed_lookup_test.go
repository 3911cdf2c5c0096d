package broker_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
)

func TestTrimmedMessageIsNotFoundByItsID(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	trimmed, kept := c.send("Orders", 0, "a"), c.send("Orders", 0, "b")
	c.succeeds(trimmed, kept)
	must(t, b.Store().Trim(t.Context(), "Orders", 0, 1))
	for sent, want := range map[*remoting.Command]int32{trimmed: remoting.SystemError, kept: remoting.Success} {
		wantCode(t, c.ask(remoting.ViewMessageByID, "", "offset", offsetOf(t, sent)), want)
	}
}
