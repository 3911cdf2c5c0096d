package naming

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/warmlog/warmlog/broker/remoting"
)

// release5 is the lowest version in the answers of RocketMQ 5. Source: MQVersion.
const release5 = 412

// isOldServer reports whether an answer comes from a name server before RocketMQ 5. Those ignore Registration.Expiry,
// and do not answer a request that they do not know.
func isOldServer(answer *remoting.Command) bool {
	return answer.Version > 0 && answer.Version < release5
}

// UnregisterSlave removes a slave of this broker from the name servers that ignore its Registration.Expiry. A slave
// that still runs returns with its next registration.
func (r *Registrar) UnregisterSlave(ctx context.Context, address string) (failures error) {
	for _, s := range r.servers {
		if !s.isOld.Load() {
			continue
		}
		if err := r.UnregisterSlaveAt(ctx, s, address); err != nil {
			failures = errors.Join(failures, fmt.Errorf("name server %s: %w", s.address, err))
		}
	}
	return failures
}

// UnregisterSlaveAt looks up the id of the slave first: the name server removes the broker that has the id of the
// request, whatever its address. Source: RouteInfoManager.unregisterBroker of RocketMQ 4.9.
func (r *Registrar) UnregisterSlaveAt(ctx context.Context, s *server, address string) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	conn, self := s.conn.Load(), s.registered.Load()
	if conn == nil || self == nil {
		return nil
	}
	listed, err := brokers(ctx, &r.dialer, s.address, self.name)
	for id, at := range listed {
		if at != address || id == masterID {
			continue
		}
		request := &remoting.Command{Code: remoting.UnregisterBroker, Version: remoting.Version}
		request.Fields.Set("clusterName", self.cluster)
		request.Fields.Set("brokerName", self.name)
		request.Fields.Set("brokerAddr", address)
		request.Fields.Set("brokerId", strconv.FormatInt(id, 10))
		_, err = call(ctx, conn, request)
	}
	return err
}
