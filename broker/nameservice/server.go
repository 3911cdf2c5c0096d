package nameservice

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/progress"
)

// Server is a name server for brokers and clients.
type Server struct {
	Table Table
	// Users limits registrations to super users, so that no other client can redirect producers. All clients may read
	// routes. Set it before Serve. nil: all clients may do everything.
	Users *acl.Table

	server *remoting.Server
	log    *slog.Logger
	stop   context.CancelFunc

	mu    sync.Mutex                   // orders registrations and the ends of connections; taken before Table.mu
	conns map[brokerKey]*remoting.Conn // the connection of each broker's last registration; guarded by mu

	large sync.Mutex // held while a large or compressed registration is decoded, which can take much memory

	done sync.WaitGroup
}

type brokerKey struct{ name, address string }

const (
	expiryInterval = 5 * time.Second // between two searches for expired brokers

	// maxParallelBody is the size in bytes up to which registrations are decoded in parallel.
	maxParallelBody = 64 << 10

	// standardJSONVersion is the first version of clients that read integer keys in quotes, 4.9.4.
	standardJSONVersion = 401
)

// NewServer returns a server. It sets o.Handler and o.Closed.
func NewServer(o remoting.Options) *Server {
	s := &Server{log: o.Logger, conns: map[brokerKey]*remoting.Conn{}}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	o.Handler, o.Closed = s.handle, s.closed
	s.server = remoting.NewServer(o)
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.done.Go(func() { s.expire(ctx) })
	return s
}

// Serve accepts connections until the listener or the server is closed.
func (s *Server) Serve(l net.Listener) error { return s.server.Serve(l) }

// Close closes all listeners and connections.
func (s *Server) Close() {
	s.stop()
	s.server.Close()
	s.done.Wait()
}

func (s *Server) expire(ctx context.Context) {
	tick := time.NewTicker(expiryInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			s.removeExpired(now)
		}
	}
}

// removeExpired removes brokers that have not registered in time. It closes their connections, so that a broker that was
// only slow registers again at once.
func (s *Server) removeExpired(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	expired := s.Table.Expire(now)
	if len(expired) > 0 {
		s.log.Warn("removed brokers that did not register in time", "addresses", expired)
	}
	for key, conn := range s.conns {
		if _, ok := s.Table.Version(key.name, key.address); ok {
			continue
		}
		delete(s.conns, key)
		if slices.Contains(expired, key.address) {
			_ = conn.Close()
		}
	}
}

// closed removes the brokers whose last registration came on a connection that has ended.
func (s *Server) closed(c *remoting.Conn) {
	if c.Value == nil {
		return // no broker has registered on it
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, conn := range s.conns {
		if conn == c {
			delete(s.conns, key)
			s.log.Info("the connection of a broker has ended", "broker", key.name, "address", key.address)
			s.Table.Unregister(key.name, key.address)
		}
	}
}

// handle answers one request.
func (s *Server) handle(r *remoting.Request) {
	if err := s.authorize(r); err != nil {
		_ = r.Ticket().Answer(&remoting.Command{Code: remoting.NoPermission, Remark: err.Error()}) // fails if the client has disconnected
		return
	}
	answer := &remoting.Command{}
	name, _ := r.Fields.Get("brokerName")
	address, _ := r.Fields.Get("brokerAddr")
	topic, _ := r.Fields.Get("topic")
	switch r.Code {
	case remoting.RegisterBroker:
		s.register(r, answer)
	case remoting.UnregisterBroker:
		s.Table.Unregister(name, address)
	case remoting.BrokerHeartbeat:
		s.Table.Heartbeat(name, address, time.Now())
	case remoting.QueryDataVersion:
		s.version(r, name, address, answer)
	case remoting.GetRouteByTopic:
		list, topics := s.Table.Brokers(topic)
		if topic == "" || len(list) == 0 {
			answer.Code, answer.Remark = remoting.TopicNotExist, "No topic route info in name server for the topic: "+topic
			break
		}
		addActingMasters(list, topics)
		answer.Body = routeBody(list, topics, acceptsStandardJSON(r))
	case remoting.GetBrokerClusterInfo:
		list, _ := s.Table.Brokers("")
		answer.Body = clusterBody(list, acceptsStandardJSON(r))
	case remoting.GetBrokerMemberGroup:
		cluster, _ := r.Fields.Get("clusterName")
		list, _ := s.Table.Brokers("")
		answer.Body = membersBody(list, cluster, name, acceptsStandardJSON(r))
	case remoting.GetAllTopicList:
		answer.Body = topicsBody(s.Table.Topics(), "")
	case remoting.GetTopicsByCluster:
		cluster, _ := r.Fields.Get("cluster")
		answer.Body = topicsBody(s.Table.clusterTopics(cluster), "")
	case remoting.GetSystemTopicsInNameServer:
		list, _ := s.Table.Brokers("")
		answer.Body = systemTopicsBody(list)
	case remoting.DeleteTopicInNameServer:
		s.Table.DeleteTopic(topic)
	case remoting.DeleteKVConfig: // mqadmin sends it with DELETE_TOPIC_IN_NAMESRV; there is no such configuration
	default:
		answer.Code, answer.Remark = remoting.NotSupported, fmt.Sprintf("the name service does not support request code %d", r.Code)
	}
	_ = r.Ticket().Answer(answer) // fails if the client has disconnected
}

// acceptsStandardJSON reports whether the client of a request reads standard JSON.
func acceptsStandardJSON(r *remoting.Request) bool {
	only, _ := r.Fields.Get("acceptStandardJsonOnly")
	return r.Version >= standardJSONVersion || only == "true"
}

func (s *Server) register(r *remoting.Request, answer *remoting.Command) {
	if compressed, _ := r.Fields.Get("compressed"); compressed == "true" || len(r.Body) > maxParallelBody {
		s.large.Lock()
		defer s.large.Unlock()
	}
	registration, err := decodeRegistration(&r.Command)
	var result Registered
	if err == nil {
		s.mu.Lock()
		if result, err = s.Table.Register(registration, time.Now()); err == nil {
			r.Conn().Value, s.conns[brokerKey{registration.Name, registration.Address}] = true, r.Conn()
		}
		s.mu.Unlock()
	}
	if err != nil {
		answer.Code, answer.Remark = remoting.SystemError, err.Error()
		return
	}
	if result != (Registered{}) {
		answer.Fields.Set("haServerAddr", result.MasterHA)
		answer.Fields.Set("masterAddr", result.MasterAddress)
	}
}

// version answers QUERY_DATA_VERSION: whether a broker's topics have changed since its registration.
func (s *Server) version(r *remoting.Request, name, address string, answer *remoting.Command) {
	var asked struct{ Counter, StateVersion, Timestamp int64 }
	known, ok := s.Table.Version(name, address)
	changed := !ok || json.Unmarshal(r.Body, &asked) != nil || progress.DataVersion(asked) != known
	answer.Fields.Set("changed", map[bool]string{true: "true", false: "false"}[changed])
	if ok {
		s.Table.Heartbeat(name, address, time.Now())
		answer.Body, _ = json.Marshal(map[string]int64{"counter": known.Counter, "stateVersion": known.StateVersion, "timestamp": known.Timestamp})
	}
}
