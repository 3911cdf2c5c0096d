package naming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/node/certs"
)

// Server is a name server for brokers and clients.
type Server struct {
	Table Table
	// Users is nameservice.Server.Users.
	Users *acl.Table

	config  kvConfig
	server  *remoting.Server
	log     *slog.Logger
	endLog  func()
	unwatch func() // ends the checks of the certificate
	faults  *fault.List
	stop    context.CancelFunc

	roster    roster
	calling   wake.Job      // runs callRoll
	warm      chan struct{} // closed by endWarmUp, when the table has all groups that can be expected
	endWarmUp func()

	mu     sync.Mutex                   // orders registrations and the ends of connections; taken before Table.mu
	conns  map[brokerKey]*remoting.Conn // the connection of each broker's last registration; guarded by mu
	claims map[string]claims            // by name; guarded by mu

	fullLogged time.Time // of the last log line about ErrFull; guarded by mu

	large sync.Mutex // held while a large or compressed registration is decoded, which can take much memory

	done sync.WaitGroup
}

type brokerKey struct{ name, address string }

const (
	expiryInterval = time.Second // between two searches for expired brokers, and for conflicts

	// maxParallelBody is the size in bytes up to which registrations are decoded in parallel.
	maxParallelBody = 64 << 10

	// standardJSONVersion is the first version of clients that read integer keys in quotes, 4.9.4.
	standardJSONVersion = 401
)

// NewServer returns a server. It sets o.Handler and o.Closed.
func NewServer(o remoting.Options) *Server {
	s := &Server{conns: map[brokerKey]*remoting.Conn{}}
	s.log, s.endLog = logqueue.Open(o.Logger)
	o.Logger = s.log
	s.unwatch = certs.Watch(o.TLS, certs.Log(s.log))
	s.claims, s.faults = map[string]claims{}, fault.NewList(s.log)
	s.calling, s.warm = wake.NewJob(), make(chan struct{})
	s.endWarmUp = sync.OnceFunc(func() { close(s.warm) })
	o.Handler, o.Closed = s.handle, s.closed
	// Java clients connect to all name servers, and ask only one. They would connect again after each end.
	o.FirstRequest = cmp.Or(o.FirstRequest, math.MaxInt64)
	s.server = remoting.NewServer(o)
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.done.Go(func() { s.expire(ctx) })
	s.done.Go(func() {
		s.calling.Run(ctx, func() { s.callRoll(time.Now()) })
		s.callRoll(time.Now()) // a request may be pending
	})
	return s
}

// OpenConfig implements nameservice.Server.OpenConfig.
func (s *Server) OpenConfig(path string) error {
	roster := filepath.Join(filepath.Dir(path), rosterFile)
	if err := errors.Join(layout.SetAsideIfCorrupt(path, s.log), layout.SetAsideIfCorrupt(roster, s.log)); err != nil {
		return err
	}
	if err := s.roster.open(roster); err != nil {
		s.log.Warn("the names of brokers are lost, so the first routes may be incomplete", "error", err)
	}
	return s.config.open(path)
}

// Serve accepts connections until the listener or the server is closed.
func (s *Server) Serve(l net.Listener) error {
	s.beginWarmUp()
	return s.server.Serve(l)
}

// Close closes all listeners and connections.
func (s *Server) Close() {
	s.faults.Close()
	s.stop()
	s.server.Close()
	s.done.Wait()
	s.unwatch()
	s.endLog()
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
			s.reportConflicts(now)
			s.calling.Request()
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
	s.dropClaimsLocked(func(_ string, one *claim) bool { return one.conn == c })
	for key, conn := range s.conns {
		if conn == c {
			delete(s.conns, key)
			s.log.Info("the connection of a broker has ended", "broker", key.name, "address", key.address)
			s.Table.Unregister(key.name, key.address)
		}
	}
}

func (s *Server) handle(r *remoting.Request) {
	if s.awaitsWarmUp(r) {
		s.hold(r)
	} else {
		s.answer(r)
	}
}

// answer answers one request, as its row in requestsByCode says.
func (s *Server) answer(r *remoting.Request) {
	answer := &remoting.Command{}
	if t := requestsByCode[r.Code]; t == nil {
		refuse(answer, remoting.NotSupported, "the name service does not support request code %d", r.Code)
	} else if err := s.authorize(r, t.needs); err != nil {
		refuse(answer, remoting.NoPermission, "%v", err)
	} else if err := s.checkAudit(r); err != nil {
		refuse(answer, remoting.SystemBusy, "nothing was changed: %v", err)
	} else {
		s.handleWithRoom(r, t, answer)
		s.audit(r, t, answer)
	}
	_ = r.Ticket().Answer(answer) // fails if the client has disconnected
}

// handleWithRoom runs a handler until its answer has room, because a list can have megabytes. Every request with a
// large answer can be repeated. Only its own connection waits.
func (s *Server) handleWithRoom(r *remoting.Request, t *requestType, answer *remoting.Command) {
	for {
		t.handle(s, r, answer)
		bytes := int64(len(answer.Body))
		if r.Ticket().TryReserve(bytes, 0) {
			return
		}
		*answer = remoting.Command{}
		if r.Ticket().Reserve(context.Background(), bytes, 0) != nil {
			return // the connection has ended
		}
	}
}

// refuse turns an answer into an error.
func refuse(answer *remoting.Command, code int32, format string, args ...any) {
	answer.Code, answer.Remark = code, fmt.Sprintf(format, args...)
}

// field returns a field of a request, or "" if it is absent.
func field(r *remoting.Request, name string) string {
	v, _ := r.Fields.Get(name)
	return v
}
