package naming

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
)

// rule is the permission that a request needs: see requestsByCode.
type rule struct {
	text string // for the manual
	// need returns the permission for a request. nil: only super users have it.
	need func(*Table, *remoting.Request) permission
}

// permission is an action on a resource. The zero value is that of all clients, with or without a signature.
type permission struct {
	action   acl.Actions
	resource string
}

// allClusters is the resource for the state that the name service shares among clusters.
const allClusters = acl.Cluster + "*"

var (
	// public is for requests that change nothing. Their clients may be users of other brokers.
	public    = rule{"nothing", func(*Table, *remoting.Request) permission { return permission{} }}
	superUser = rule{text: "a super user"}

	deletesTopic = rule{"Delete on the topic", func(_ *Table, r *remoting.Request) permission {
		return onTopic(field(r, "topic"), acl.Delete)
	}}
	updatesBroker = rule{"Update on the broker's cluster", func(t *Table, r *remoting.Request) permission {
		return permission{acl.Update, acl.Cluster + t.clusterOf(field(r, "brokerName"))}
	}}
	readsSettings = rule{"Get on `Cluster:*`", func(*Table, *remoting.Request) permission {
		return permission{acl.Get, allClusters}
	}}

	putsPair    = changesPair(acl.Create)
	deletesPair = changesPair(acl.Delete)
	readsPairs  = rule{"Get on `Cluster:*`, unless for ordered topics", func(_ *Table, r *remoting.Request) permission {
		if field(r, "namespace") == orderNamespace { // the routes have the same
			return permission{}
		}
		return permission{acl.Get, allClusters}
	}}
)

// changesPair is the rule for a change of a key-value pair. That of an ordered topic is a part of the topic, which
// tools create and delete together with it.
func changesPair(action acl.Actions) rule {
	text := action.Names()[0] + " on an ordered topic; else Update on `Cluster:*`"
	return rule{text, func(_ *Table, r *remoting.Request) permission {
		if field(r, "namespace") == orderNamespace {
			return onTopic(field(r, "key"), action)
		}
		return permission{acl.Update, allClusters}
	}}
}

// onTopic returns a permission for a topic. A retry topic belongs to its group.
func onTopic(topic string, action acl.Actions) permission {
	if group, ok := strings.CutPrefix(topic, "%RETRY%"); ok {
		return permission{action, acl.Group + group}
	}
	return permission{action, acl.Topic + topic}
}

// authorize returns an error unless the client of a request fulfils a rule.
func (s *Server) authorize(r *remoting.Request, needs rule) error {
	if s.Users == nil {
		return nil
	}
	var p permission
	if needs.need != nil {
		if p = needs.need(&s.Table, r); p == (permission{}) {
			return nil
		}
	}
	user, err := s.Users.Authenticate(&r.Command)
	if err != nil || user.Super {
		return err
	}
	if needs.need == nil {
		return fmt.Errorf("user %q is not a super user", r.AccessKey())
	}
	from, err := netip.ParseAddrPort(r.Conn().RemoteAddr().String())
	if err == nil && user.May(p.action, p.resource, from.Addr()) {
		return nil
	}
	return fmt.Errorf("user %q lacks the permission %s for %.300q", r.AccessKey(), p.action.Names()[0], p.resource)
}
