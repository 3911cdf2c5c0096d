package replication

import (
	"encoding/json"
	"fmt"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// slavesDocument has the addresses of all slaves, by name. Each node saves them, to ask the others before it becomes
// the master.
const slavesDocument = "replication/slaves"

// shareSlaves sends the addresses of the slaves, by name, to all of them.
func (n *Node) shareSlaves(all map[string]string) {
	data, _ := json.Marshal(all) // strings only
	n.SetDocument(Document{Name: slavesDocument, Data: data})
}

// maxListed limits the addresses that another node makes this one ask.
const maxListed = 4096

// checkSlaves returns an error if another node lists too many slaves.
func checkSlaves(all map[string]string) error {
	if len(all) > maxListed {
		return fmt.Errorf("%w: a list of %d slaves", errWire, len(all))
	}
	return nil
}

// saveSlaves passes the addresses of the slaves to the core. The caller holds documents.receiving.
func (n *Node) saveSlaves(d Document) error {
	var all map[string]string
	if err := json.Unmarshal(d.Data, &all); err != nil {
		return fmt.Errorf("%w: document %s: %w", errWire, d.Name, err)
	}
	if err := checkSlaves(all); err != nil {
		return fmt.Errorf("document %s: %w", d.Name, err)
	}
	select {
	case <-n.driver.listed:
	default:
	}
	n.driver.listed <- core.Listed{Slaves: all}
	return nil
}
