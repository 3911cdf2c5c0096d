package naming

import (
	"bytes"
	"context"

	"github.com/warmlog/warmlog/broker/remoting"
)

// manyTopics is the number of topics from which a broker registers only the changed ones. A client that creates a topic
// waits for the registration, which would otherwise take time for each topic (BenchmarkScale in package broker).
const manyTopics = 256

// session is what a name server has received on one connection.
type session struct {
	last    *Registration // nil: the next one must be whole
	updates int64         // the value of Registrar.updates that the last whole one includes
	topics  int           // of the last whole one

	isProbed   bool
	needsWhole bool // the name server removes the topics that a registration lacks
}

// next returns the registration to send. If it is whole and nil, the broker leaves the routes. If it is not whole, it
// has only the changed topics, and is nil without a change.
func (s *session) next(ctx context.Context, r *Registrar, conn *remoting.Conn) (_ *Registration, isWhole bool) {
	updates := r.updates.Load()
	if s.last != nil && s.updates == updates && s.topics >= manyTopics && r.o.Changes != nil && s.probe(ctx, conn) {
		if changes := r.o.Changes(s.last); changes != nil {
			if changes.Version == s.last.Version {
				return nil, false
			}
			s.last = changes
			return changes, false
		}
	}
	s.last, s.updates = r.o.Current(), updates
	if s.last != nil {
		s.topics = len(s.last.Topics)
	}
	return s.last, true
}

// probe reports whether the name server keeps the topics that a registration lacks. RocketMQ's do, unless they have the
// setting deleteTopicWithBrokerRegistration. Source: RouteInfoManager.registerBroker.
func (s *session) probe(ctx context.Context, conn *remoting.Conn) bool {
	if !s.isProbed {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		answer, err := conn.Call(ctx, &remoting.Command{Code: remoting.GetNameServerConfig, Version: remoting.Version})
		s.isProbed = true
		s.needsWhole = err != nil || answer.Code != remoting.Success && answer.Code != remoting.NotSupported ||
			bytes.Contains(answer.Body, []byte("deleteTopicWithBrokerRegistration=true"))
	}
	return !s.needsWhole
}
