package naming

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fastjson"
	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/base/wake"
)

const (
	// rivalInterval is the time between two looks for a broker with the same name and id.
	rivalInterval = time.Second
	// clusterInterval replaces it for name servers before RocketMQ 5, which can only list all brokers.
	clusterInterval = 10 * time.Second
)

// isFaultOver ends a conflict with the connection to its name server, which then drops the broker from its routes.
func (r *Registrar) isFaultOver(kind fault.Kind, address string) bool {
	return kind == fault.NameConflict && !slices.ContainsFunc(r.servers, func(s *server) bool {
		return s.address == address && s.isConnected()
	})
}

func (s *server) isConnected() bool {
	conn := s.conn.Load()
	if conn == nil {
		return false
	}
	select {
	case <-conn.Done():
		return false
	default:
		return true
	}
}

// watchRivals reports a broker of another group that has the name and id of this one at a name server, until ctx ends.
// The answer to a registration does not show that: a name server replaces the other broker, or ignores this one.
func (r *Registrar) watchRivals(ctx context.Context, s *server) {
	var last identity
	var hasRival bool
	var asker looker
	for pause := rivalInterval; wake.Pause(ctx, pause); {
		conn, self := s.conn.Load(), s.registered.Load()
		if conn == nil || self == nil {
			continue
		}
		if *self != last { // a former master has seen its successor
			r.faults.Observe(fault.NameConflict, s.address, nil)
			last, hasRival = *self, false
		}
		var peers []string
		if r.o.Peers != nil {
			peers = r.o.Peers()
		}
		found, err := asker.lookUp(ctx, conn, self, peers, s.isOld.Load())
		if err != nil { // the registration reports a name server that fails
			continue
		}
		if pause = rivalInterval; found.isOld {
			pause = clusterInterval
		}
		switch cause := found.conflict(self, peers); {
		case cause != nil:
			hasRival = true
			r.faults.Observe(fault.NameConflict, s.address, cause)
		case !hasRival:
		case found.holder == self.address && !found.knowsRivals:
			// The rival may replace this broker again, so only time ends the fault.
		default:
			hasRival = false
			r.faults.Observe(fault.NameConflict, s.address, nil)
			r.Update() // the rival may have taken the id out of the routes
		}
	}
}

// identity is the place of a broker in the routes.
type identity struct {
	cluster, name, address string
	id                     int64
}

// listing is what a name server has for the name and id of a broker.
type listing struct {
	holder      string // the address in the routes; empty: none
	rival       string // see claims.rival
	knowsRivals bool   // the name server is that of this package
	isOld       bool   // it lacks GET_BROKER_MEMBER_GROUP
}

// conflict returns an error if a broker of another group has the name and id of this one.
func (l *listing) conflict(self *identity, peers []string) error {
	switch {
	case l.rival != "":
		return conflictError(self.name, self.id, self.address, l.rival)
	case l.knowsRivals, l.holder == "", l.holder == self.address, slices.Contains(peers, l.holder):
		return nil
	}
	return conflictError(self.name, self.id, self.address, l.holder)
}

// looker remembers which request a name server has answered. The next connection may lead to another release.
type looker struct {
	conn  *remoting.Conn // nil: there was no answer yet
	isOld bool
}

// lookUp asks a name server for the brokers with a name. One of RocketMQ 4 never answers GET_BROKER_MEMBER_GROUP. Its
// answers usually show its release; otherwise a failure of the first such request on a connection does.
func (l *looker) lookUp(
	ctx context.Context, conn *remoting.Conn, self *identity, peers []string, isOld bool,
) (listing, error) {
	isKnown := l.conn == conn
	isOld = isOld || isKnown && l.isOld
	found, err := askForMembers(ctx, conn, self, peers, isOld)
	if err != nil && !isOld && !isKnown {
		found, err = askForMembers(ctx, conn, self, peers, true)
	}
	if err == nil {
		l.conn, l.isOld = conn, found.isOld
	}
	return found, err
}

// askForMembers sends one request, which is that for all brokers if the name server is old.
func askForMembers(
	ctx context.Context, conn *remoting.Conn, self *identity, peers []string, isOld bool,
) (listing, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	request := &remoting.Command{Code: remoting.GetBrokerClusterInfo, Version: remoting.Version}
	if !isOld {
		request.Code = remoting.GetBrokerMemberGroup
		request.Fields.Set("clusterName", self.cluster)
		request.Fields.Set("brokerName", self.name)
		request.Fields.Set(fieldAddress, self.address)
		request.Fields.Set(fieldPeers, strings.Join(peers, ";"))
	}
	answer, err := conn.Call(ctx, request)
	if err := errorOf(answer, err); err != nil {
		return listing{}, err
	}
	type members struct{ BrokerAddrs map[int64]string }
	var body struct {
		BrokerMemberGroup members
		BrokerAddrTable   map[string]members
	}
	text, err := fastjson.Standard(nil, answer.Body)
	if err == nil {
		err = json.Unmarshal(text, &body)
	}
	if isOld {
		body.BrokerMemberGroup = body.BrokerAddrTable[self.name]
	}
	found := listing{holder: body.BrokerMemberGroup.BrokerAddrs[self.id], isOld: isOld}
	found.rival, found.knowsRivals = answer.Fields.Get(fieldRival)
	return found, err
}
