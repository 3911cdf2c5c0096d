package broker_test

import (
	"encoding/binary"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/message"
)

// An ordered consumer gives up a message by sending it with all its properties. It continues only after a success.
func TestConsumedMessageWithChecksumCanBeSentAgain(t *testing.T) {
	c := connect(t, open(t, broker.Options{Store: warmlog.Options{RecordCRC: true}}))
	id, _ := c.send("Orders", 0, "x").Fields.Get("msgId")
	v, err := message.Decode(c.ask(remoting.ViewMessageByID, "", "offset", offsetOf(t, id)).Body)
	must(t, err)
	var pairs []string
	for name, value := range v.Properties().All() {
		pairs = append(pairs, string(name), string(value))
	}
	wantCode(t, c.send("%RETRY%G", 0, "x", pairs...), remoting.Success)
}

func TestBatchMayHaveDelayLevelZero(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	for level, want := range map[string]int32{"0": remoting.Success, "1": remoting.MessageIllegal} {
		props := properties("DELAY", level)
		head := make([]byte, 22)
		binary.BigEndian.PutUint32(head, uint32(len(head)+len(props)))
		binary.BigEndian.PutUint16(head[20:], uint16(len(props)))
		wantCode(t, c.ask(remoting.SendBatchMessage, string(head)+props, "b", "Orders", "c", "TBW102", "e", 0, "f", 0, "g", 1, "h", 0), want)
	}
}
