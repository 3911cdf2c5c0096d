package naming

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/warmlog/warmlog/broker/remoting"
)

// audited has the requests with which an operator changes routes, and the fields that name their subjects.
var audited = map[int32][]string{
	remoting.DeleteTopicInNameServer: {"topic", "clusterName"},
	remoting.WipeWritePerm:           {"brokerName"},
	remoting.AddWritePerm:            {"brokerName"},
	remoting.PutKVConfig:             {"namespace", "key"},
	remoting.DeleteKVConfig:          {"namespace", "key"},
}

// audit logs such a request with its user if it has succeeded, in the same form as a broker does.
func (s *Server) audit(r *remoting.Request, t *requestType, answer *remoting.Command) {
	names := audited[r.Code]
	if names == nil || answer.Code != remoting.Success {
		return
	}
	line := []slog.Attr{slog.String("request", t.name), slog.String("address", r.Conn().RemoteAddr().String())}
	if s.Users != nil { // otherwise the name in a request proves nothing
		line = append(line, slog.String("user", r.AccessKey()))
	}
	for _, name := range names {
		line = append(line, slog.String(name, fmt.Sprintf("%.255s", field(r, name))))
	}
	s.log.LogAttrs(context.Background(), slog.LevelInfo, "administrative request", line...)
}
