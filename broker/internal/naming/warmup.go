package naming

import (
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
)

const (
	// maxHold is how long a request waits for the end of the warm-up. RocketMQ's clients give up after 3 s.
	maxHold = 2 * time.Second
	// holdBytes is the approximate memory of the goroutine of such a request.
	holdBytes = 8 << 10
)

// beginWarmUp starts the time in which a server waits for the groups of its roster.
func (s *Server) beginWarmUp() {
	if !s.roster.begin(time.Now()) {
		s.endWarmUp()
		return
	}
	time.AfterFunc(minWarmUp, s.calling.Request)
}

// callRoll compares the roster with the table, ends the warm-up if no group is missing, and saves the roster.
func (s *Server) callRoll(now time.Time) {
	lost, isComplete := s.roster.update(s.Table.routedGroups(), now)
	if len(lost) > 0 {
		s.log.Warn("brokers have not registered again after the start, and the routes lack them", "names", lost)
	}
	if isComplete {
		s.endWarmUp()
	}
	if isNew, err := s.roster.save(); isNew {
		s.log.Warn("saving the names of brokers fails, so routes may be incomplete after a restart; retrying",
			"error", err)
	}
}

// awaitsWarmUp reports whether the answer to a request could be wrong, because groups may be missing.
func (s *Server) awaitsWarmUp(r *remoting.Request) bool {
	select {
	case <-s.warm:
		return false
	default:
	}
	switch r.Code {
	case remoting.GetRouteByTopic, remoting.GetAllTopicList, remoting.GetTopicsByCluster,
		remoting.GetSystemTopicsInNameServer, remoting.WipeWritePerm, remoting.AddWritePerm,
		remoting.DeleteTopicInNameServer:
		return true
	case remoting.GetBrokerClusterInfo: // a starting broker names its own group, and must not wait for the others
		return field(r, "brokerName") == ""
	}
	return false
}

// hold answers a request after the warm-up, or refuses it. Clients keep the route that they have after that error.
func (s *Server) hold(r *remoting.Request) {
	if r = r.Keep(); r == nil || r.Ticket().AddMemory(holdBytes) != nil { // the connection has ended
		return
	}
	s.done.Go(func() {
		select {
		case <-s.warm:
			s.answer(r)
			return
		case <-r.Conn().Done():
		case <-time.After(maxHold):
		}
		answer := &remoting.Command{}
		refuse(answer, remoting.SystemError, "the name service has just started, and waits for the brokers %q: "+
			"try again, or ask another one", s.roster.missing())
		_ = r.Ticket().Answer(answer) // fails if the client has disconnected
	})
}
