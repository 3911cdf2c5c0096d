package cluster

import (
	"context"
	"encoding/json"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// dial connects to another broker. Its first request changes nothing, and only shows whether TLS is required.
func (c *Cluster) dial(ctx context.Context, address string) (*remoting.Conn, error) {
	probe := &remoting.Command{Code: remoting.GetBrokerConfig, Version: remoting.Version}
	conn, _, err := c.peers.Open(ctx, address, probe)
	return conn, err
}

// call sends a request. An answer other than success is a protocol.Refusal.
func call(ctx context.Context, conn *remoting.Conn, code int32, fields remoting.Fields) (*remoting.Command, error) {
	answer, err := conn.Call(ctx, &remoting.Command{Code: code, Version: remoting.Version, Fields: fields})
	if err == nil && answer.Code != remoting.Success {
		err = protocol.Refusal{Code: answer.Code, Remark: answer.Remark}
	}
	return answer, err
}

// queryOffsets returns the progress of all groups at another broker.
func queryOffsets(ctx context.Context, broker *remoting.Conn) (*tables.Offsets, error) {
	answer, err := call(ctx, broker, remoting.GetAllConsumerOffset, nil)
	if err != nil {
		return nil, err
	}
	return tables.ParseOffsets(broker.RemoteAddr().String(), answer.Body)
}

// queryStatistic returns one integer of the runtime statistics of another broker.
func queryStatistic(ctx context.Context, broker *remoting.Conn, name string) (int64, error) {
	answer, err := call(ctx, broker, remoting.GetBrokerRuntimeInfo, nil)
	if err != nil {
		return 0, err
	}
	var info struct{ Table map[string]string }
	if err := json.Unmarshal(answer.Body, &info); err != nil {
		return 0, err
	}
	var h protocol.Header
	value := h.ParseInt(name, info.Table[name], 64)
	return value, h.Err
}
