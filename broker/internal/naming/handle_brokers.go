package naming

import (
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// register handles REGISTER_BROKER. The answer has the ordered topics, and for a slave the addresses of its master.
func (s *Server) register(r *remoting.Request, answer *remoting.Command) {
	if field(r, "compressed") == "true" || len(r.Body) > maxParallelBody {
		s.large.Lock()
		defer s.large.Unlock()
	}
	registration, err := decodeRegistration(&r.Command)
	var result Registered
	if err == nil {
		s.mu.Lock()
		if result, err = s.Table.register(registration, time.Now(), s.brokersOfLocked(r.Conn())); err == nil {
			r.Conn().Value, s.conns[brokerKey{registration.Name, registration.Address}] = true, r.Conn()
			s.claimLocked(registration, r.Conn(), time.Now())
			s.calling.Request()
		}
		if errors.Is(err, ErrFull) && time.Since(s.fullLogged) >= time.Minute {
			s.fullLogged = time.Now()
			s.log.Warn("a registration was refused", "broker", registration.Name, "error", err)
		}
		s.mu.Unlock()
	}
	if err != nil {
		refuse(answer, remoting.SystemError, "%v", err)
		return
	}
	if result != (Registered{}) {
		answer.Fields.Set("haServerAddr", result.MasterHA)
		answer.Fields.Set("masterAddr", result.MasterAddress)
	}
	answer.Body = pairsBody(s.config.namespace(orderNamespace))
}

// brokersOfLocked returns the brokers whose last registration came on a connection.
func (s *Server) brokersOfLocked(c *remoting.Conn) (own []brokerKey) {
	for key, conn := range s.conns {
		if conn == c {
			own = append(own, key)
		}
	}
	return own
}

// brokerOf returns the broker that a request names. ok is false if the request names another cluster than the broker's.
func (s *Server) brokerOf(r *remoting.Request) (name, address string, ok bool) {
	name, cluster := field(r, "brokerName"), field(r, "clusterName")
	return name, field(r, "brokerAddr"), cluster == "" || cluster == s.Table.clusterOf(name)
}

// unregister handles UNREGISTER_BROKER.
func (s *Server) unregister(r *remoting.Request, _ *remoting.Command) {
	if name, address, ok := s.brokerOf(r); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.dropClaimsLocked(func(of string, c *claim) bool { return of == name && c.address == address })
		s.Table.Unregister(name, address)
	}
}

// heartbeat handles BROKER_HEARTBEAT.
func (s *Server) heartbeat(r *remoting.Request, _ *remoting.Command) {
	if name, address, ok := s.brokerOf(r); ok {
		s.Table.Heartbeat(name, address, time.Now())
	}
}

// version handles QUERY_DATA_VERSION. The answer tells whether a broker's topics have changed since its registration.
func (s *Server) version(r *remoting.Request, answer *remoting.Command) {
	name, address, inCluster := s.brokerOf(r)
	known, ok := s.Table.Version(name, address)
	if !ok || !inCluster {
		answer.Fields.Set("changed", "true")
		return
	}
	var asked struct{ Counter, StateVersion, Timestamp int64 }
	changed := json.Unmarshal(r.Body, &asked) != nil || tables.DataVersion(asked) != known
	answer.Fields.Set("changed", strconv.FormatBool(changed))
	s.Table.Heartbeat(name, address, time.Now())
	answer.Body, _ = json.Marshal(map[string]int64{ // cannot fail
		"counter": known.Counter, "stateVersion": known.StateVersion, "timestamp": known.Timestamp,
	})
}

// members handles GET_BROKER_MEMBER_GROUP.
func (s *Server) members(r *remoting.Request, answer *remoting.Command) {
	s.confirmClaim(r, answer)
	list := s.Table.named(field(r, "brokerName"))
	answer.Body = membersBody(list, field(r, "clusterName"), field(r, "brokerName"), acceptsStandardJSON(r))
}
