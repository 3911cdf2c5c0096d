package broker

import (
	"fmt"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
)

func TestProducersAreLimited(t *testing.T) {
	ps := &producers{maxBytes: 2 * (&producer{group: "a", id: "ann"}).bytes()}
	beat := &heartbeatData{ClientID: "ann", ProducerDataSet: []producerData{{"a"}, {"no name"}, {"b"}, {"a"}, {"c"}}}
	if err := ps.update(beat, &remoting.Request{}); err == nil || fmt.Sprint(ps.groupNames()) != "[a b]" {
		t.Errorf("groups %v, error %v", ps.groupNames(), err)
	}
	if ps.remove(func(*producer) bool { return true }); ps.bytes != 0 || len(ps.groups)+len(ps.byID) > 0 {
		t.Errorf("after all have left: %+v", ps)
	}
}
