package nameservice

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
)

// public are the requests that need no signature. They change nothing, and their clients may be users of other brokers.
var public = map[int32]bool{
	remoting.GetRouteByTopic:             true,
	remoting.GetBrokerClusterInfo:        true,
	remoting.GetBrokerMemberGroup:        true,
	remoting.GetAllTopicList:             true,
	remoting.GetTopicsByCluster:          true,
	remoting.GetSystemTopicsInNameServer: true,
	remoting.DeleteKVConfig:              true,
}

// authorize returns an error unless a request is public, is from a super user, or deletes a topic with permission.
func (s *Server) authorize(r *remoting.Request) error {
	if s.Users == nil || public[r.Code] {
		return nil
	}
	user, err := s.Users.Authenticate(&r.Command)
	if err != nil || user.Super {
		return err
	}
	if r.Code == remoting.DeleteTopicInNameServer {
		topic, _ := r.Fields.Get("topic")
		resource := acl.Topic + topic
		if group, ok := strings.CutPrefix(topic, "%RETRY%"); ok {
			resource = acl.Group + group
		}
		if from, err := netip.ParseAddrPort(r.Conn().RemoteAddr().String()); err == nil && user.May(acl.Delete, resource, from.Addr()) {
			return nil
		}
	}
	return fmt.Errorf("user %q lacks the permission for request %d", r.AccessKey(), r.Code)
}
