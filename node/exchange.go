package node

import (
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/offsets"
	"github.com/warmlog/warmlog/internal/router"
	"github.com/warmlog/warmlog/replication"
)

const (
	// shareInterval is the time between two transfers of changed offsets to the other nodes.
	shareInterval = 500 * time.Millisecond
	// A table of at least largeTableBytes is sent only every largeShareInterval: encoding it takes too long.
	largeTableBytes    = 128 << 10
	largeShareInterval = 5 * time.Second
)

// maintenanceLoop saves the offsets and sends them to the other nodes, until the node closes.
func (n *Node) maintenanceLoop() {
	save := time.NewTicker(n.options.SaveInterval)
	defer save.Stop()
	share := time.NewTicker(shareInterval)
	defer share.Stop()
	var sharedChanges int64
	var sharedAt time.Time
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-save.C:
			_ = n.offsets.Save() // it logs a failure, and the next save retries
		case now := <-share.C:
			n.router.Refresh(now)
			n.watching.Request() // no event announces the epoch of a slave
			changes := n.offsets.Current().Changes()
			if changes != sharedChanges && now.Sub(sharedAt) >= n.minShareInterval() {
				sharedChanges, sharedAt = changes, now
				n.sharing.Request()
			}
		}
	}
}

func (n *Node) minShareInterval() time.Duration {
	if sent, _ := n.replication.Document(n.offsetsDocument()); len(sent.Data) >= largeTableBytes {
		return largeShareInterval
	}
	return 0
}

func (n *Node) offsetsDocument() string { return offsets.DocumentPrefix + n.options.Replication.Name }

// shareOffsets sends the offsets to the other nodes. Only one goroutine calls it at a time.
func (n *Node) shareOffsets() {
	n.replication.SetDocument(replication.Document{Name: n.offsetsDocument(), Data: n.offsets.Encode()})
}

// receive handles a document of another node.
func (n *Node) receive(d replication.Document) {
	<-n.started
	var err error
	switch sender, isOffsets := strings.CutPrefix(d.Name, offsets.DocumentPrefix); {
	case isOffsets:
		err = n.offsets.Merge(sender, d.Data)
	case router.Owns(d.Name):
		err = n.router.Receive(d)
		n.watching.Request()
	case n.options.Replication.Received != nil:
		n.options.Replication.Received(d)
	}
	if err != nil {
		n.options.Logger.Error("a document of another node is ignored", "name", d.Name, "error", err)
	}
	if n.hooks.Received != nil {
		n.hooks.Received(d)
	}
}
