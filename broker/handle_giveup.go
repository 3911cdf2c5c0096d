package broker

import (
	"encoding/json"
	"errors"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/store/sources"
)

// giveUp handles WARMLOG_GIVE_UP, the request of the command give-up. The answer has the messages that only an absent
// source has. With force, readers skip them from now on.
func (b *Broker) giveUp(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	name, force := h.String("node"), h.Bool("force", false)
	if h.Err != nil {
		return h.Err
	}
	if !b.replication.IsMaster() {
		return protocol.Refuse(remoting.ServiceNotAvailable, "this broker is a slave: ask its master")
	}
	lags, err := b.Lags(b.ctx)
	if err != nil {
		return err
	}
	do := b.router.LossOf
	if force {
		do = b.router.GiveUp
	}
	losses, err := do(b.ctx, name, lags)
	if errors.Is(err, sources.ErrRefused) {
		return protocol.Refuse(remoting.InvalidParameter, "%v", err)
	} else if err != nil {
		return err
	}
	answer.Body, err = json.Marshal(losses)
	return err
}
