package node

import (
	"context"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// Trim removes the messages of a queue below an offset at all nodes, and keeps its numbering. It returns once the
// change is on disk and enough slaves have it. A slave returns a [*NotMasterError], unless it has [Options].Forward.
// See [warmlog.Store.Trim].
func (n *Node) Trim(ctx context.Context, topic string, id int32, below int64) error {
	if n.calls.Forwards {
		return n.calls.Do(ctx, calls.Trim, &trimRequest{topic, id, below}, nil)
	}
	return n.explainRefusal(n.store.Trim(ctx, topic, id, below), false)
}

type trimRequest struct {
	topic string
	id    int32
	below int64
}

func (r *trimRequest) Code(c *calls.Codec) {
	c.String(&r.topic)
	calls.Int(c, &r.id)
	calls.Int(c, &r.below)
}

// Check implements calls.Checked.
func (r *trimRequest) Check(s *warmlog.Store) error {
	return parts.Of(s).CheckTrim(r.topic, r.id, r.below)
}

func (n *Node) serveTrim(ctx context.Context, c *calls.Call, r *trimRequest) (calls.Value, error) {
	if c.Stored != nil { // a second trim could hit a topic that was deleted and has begun again
		return nil, nil
	}
	return nil, parts.Of(n.store).TrimFor(ctx, c.ID, r.topic, r.id, r.below)
}
