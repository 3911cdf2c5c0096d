package node

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/internal/node/purge"
)

// serveOperate carries out a request of the tool that a node has passed on to this master.
func (n *Node) serveOperate(ctx context.Context, _ *calls.Call, request *document) (calls.Value, error) {
	r, err := operate.ParseRequest(*request)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.Timeout) // its caller does not wait for longer
	defer cancel()
	o := &operation{node: n, Request: r}
	if err := o.runAtMaster(ctx); err != nil {
		return nil, err
	}
	answer, err := json.Marshal(&o.answer)
	return new(document(answer)), err
}

func (o *operation) runAtMaster(ctx context.Context) (err error) {
	switch n := o.node; o.Op {
	case operate.MasterState:
		o.answer.State = n.groupState()
	case operate.RemoveNode:
		err = o.removeNode(ctx)
	case operate.Positions:
		o.answer.Lags, err = o.positionsOfGroup(ctx)
	case operate.Locate:
		err = o.locate(ctx)
	case operate.Reset:
		err = o.reset(ctx)
	case operate.PlanTrim:
		err = o.planTrim(ctx)
	case operate.Retain:
		o.answer.Retention = purge.Retain(ctx, n.store)
	default:
		err = fmt.Errorf("the master does not know the request %.50q: upgrade it", o.Op)
	}
	return err
}
