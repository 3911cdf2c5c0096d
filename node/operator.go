package node

import (
	"context"
	"io"
)

func (n *Node) serveOperator(ctx context.Context, stream io.ReadWriteCloser) error { return nil }
