package naming

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/warmlog/warmlog/broker/remoting"
)

// putPair handles PUT_KV_CONFIG.
func (s *Server) putPair(r *remoting.Request, answer *remoting.Command) {
	namespace, key := field(r, "namespace"), field(r, "key")
	value, ok := r.Fields.Get("value")
	if !ok {
		refuse(answer, remoting.InvalidParameter, "field value is missing")
		return
	}
	if err := checkPair(namespace, key, value); err != nil {
		refuse(answer, remoting.InvalidParameter, "%v", err)
		return
	}
	if err := s.config.set(namespace, key, &value); err != nil {
		refuse(answer, remoting.SystemError, "nothing was changed: %v", err)
	}
}

// deletePair handles DELETE_KV_CONFIG. Tools send it for each deleted topic, so a missing pair is not an error.
func (s *Server) deletePair(r *remoting.Request, answer *remoting.Command) {
	if err := s.config.set(field(r, "namespace"), field(r, "key"), nil); err != nil {
		refuse(answer, remoting.SystemError, "nothing was changed: %v", err)
	}
}

// pair handles GET_KV_CONFIG.
func (s *Server) pair(r *remoting.Request, answer *remoting.Command) {
	namespace, key := field(r, "namespace"), field(r, "key")
	value, ok := s.config.namespace(namespace)[key]
	if !ok {
		refuse(answer, remoting.QueryNotFound, "namespace %.255q has no key %.255q", namespace, key)
		return
	}
	answer.Fields.Set("value", value)
}

// pairs handles GET_KVLIST_BY_NAMESPACE.
func (s *Server) pairs(r *remoting.Request, answer *remoting.Command) {
	namespace := field(r, "namespace")
	if answer.Body = pairsBody(s.config.namespace(namespace)); answer.Body == nil {
		refuse(answer, remoting.QueryNotFound, "namespace %.255q has no keys", namespace)
	}
}

// kvTable is the body with the pairs of a namespace. Source: KVTable.
type kvTable struct {
	Table map[string]string `json:"table"`
}

// pairsBody returns a kvTable, or nil if there are no pairs.
func pairsBody(pairs map[string]string) []byte {
	if len(pairs) == 0 {
		return nil
	}
	body, _ := json.Marshal(kvTable{pairs}) // cannot fail
	return body
}

// keysOf returns the keys of a kvTable, or nil for any other body.
func keysOf(body []byte) []string {
	var pairs kvTable
	if json.Unmarshal(body, &pairs) != nil {
		return nil
	}
	return slices.Collect(maps.Keys(pairs.Table))
}

// settings handles GET_NAMESRV_CONFIG. The answer has the settings with which RocketMQ's name server behaves like this
// one. They are fixed.
func (s *Server) settings(_ *remoting.Request, answer *remoting.Command) {
	answer.Body = []byte("orderMessageEnable=true\nreturnOrderTopicConfigToBroker=true\nsupportActingMaster=true\n")
}
