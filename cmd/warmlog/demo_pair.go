package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

// The broker ids of the demo's nodes.
const (
	demoMaster = routing.MasterID
	demoSlave  = 1
)

var demoNodeNames = [2]string{demoMaster: "master", demoSlave: "slave"}

// demoPair has the stores of a master and its slave, by broker id.
type demoPair [2]*warmlog.Store

// withDemoPair runs work while the slave follows the master.
func withDemoPair(
	ctx context.Context, dirs [2]string, o warmlog.Options, work func(context.Context, demoPair) error,
) (err error) {
	o.Role = getmessage.Slave // the node sets the role
	var pair demoPair
	var nodes [2]*replication.Node
	var master func() string // nil for the master itself
	for id, dir := range dirs {
		if pair[id], err = warmlog.OpenContext(ctx, dir, o); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, pair[id].Close()) }()
		var node *replication.Node
		options := replication.Options{Name: demoNodeNames[id], Listen: "127.0.0.1:0", Master: master}
		node, err = replication.Start(pair[id], options)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, node.Close()) }()
		nodes[id], master = node, replication.At(node.Address().String())
	}
	if err := nodes[demoMaster].Ready(ctx); err != nil { // after a restart it first asks its slave
		return err
	}
	if err := pair.awaitSlave(ctx); err != nil {
		return err
	}
	return work(ctx, pair)
}

// end returns the high watermark of a node.
func (p demoPair) end(id int64) int64 { return parts.Of(p[id]).Ends().Visible }

// awaitSlave waits until the slave has the whole log. It fails if the slave stops copying.
func (p demoPair) awaitSlave(ctx context.Context) error {
	const maxStall = 30 * time.Second
	copied, advanced := p.end(demoSlave), time.Now()
	for copied < p.end(demoMaster) && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
		if end := p.end(demoSlave); end > copied {
			copied, advanced = end, time.Now()
		}
		if time.Since(advanced) > maxStall {
			stalled := fmt.Errorf("the slave stopped after %d of %d bytes", copied, p.end(demoMaster))
			return errors.Join(stalled, p[demoSlave].Health())
		}
	}
	return ctx.Err()
}

// route applies the default routing rules to a pull that found messages, and returns the node for the next one. A
// consumer returns to the master within half of the threshold.
func (p demoPair) route(id int64, req *getmessage.Request, b *getmessage.Batch) int64 {
	d := &b.Decision
	self := routing.Broker{ID: id, Slave: id == demoSlave, SlaveRead: true, ReturnBelow: max(d.Threshold/2, 1)}
	other := routing.Peer{ID: 1 - id, Alive: true, Readable: true, End: p.end(1 - id)}
	group := routing.Group{WhenSlow: routing.AnySlave}
	reader := routing.Reader{Group: req.Group, Topic: req.Topic, QueueID: req.QueueID}
	pull := routing.Pull{
		Status: routing.Found, Offset: req.Offset, Suggest: d.SuggestSlave, Next: p.end(id) - d.Diff, End: p.end(id),
	}
	if b.NextOffset >= b.MaxOffset {
		pull.Next = pull.End
	}
	return routing.Rules(0).Answer(self, group, pull, reader, []routing.Peer{other}).Broker
}
