package broker

import (
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/advice"
	"github.com/warmlog/warmlog/internal/node/lifecycle"
	"github.com/warmlog/warmlog/replication"
)

// removeNode removes a broker from the group of this master.
func (b *Broker) removeNode(r *remoting.Request, _ *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	node := h.String("node")
	if h.Err != nil {
		return h.Err
	}
	switch err := b.node.Remove(b.ctx, node, b.handOver); {
	case errors.Is(err, warmlog.ErrRole) && !b.replication.IsMaster() && !errors.Is(err, lifecycle.ErrHandedOver):
		return protocol.Refuse(remoting.ServiceNotAvailable, "this broker is a slave: ask its master")
	case errors.Is(err, replication.ErrNotRemovable):
		return protocol.Refuse(remoting.InvalidParameter, "%s", advice.ForBroker(err.Error()))
	case err != nil:
		return protocol.Refuse(remoting.ServiceNotAvailable, "%s", advice.ForBroker(err.Error()))
	}
	return nil
}
