// Package kv keeps tables in a store: the last value of each key, for the state that a broker has beside its messages.
//
//	sessions, err := kv.Open(n.Store(), "sessions")
//	version, err := sessions.Set(ctx, "ann", []byte("online"))
//	entry, err := sessions.Get(ctx, "ann")
//
// A change is a record in the log. So it is as durable and as replicated as a message, and it can be stored atomically
// with messages and with the commit of a group: see [Table.SetMessage]. No limit of retention deletes a value.
// docs/tables.md explains the rest.
//
// # Several nodes
//
// Reads use the log of their own node. At a node with Options.Forward, changes go to the master, and a read sees all
// changes that the same node has made. It sees those of other nodes soon, and certainly after node.Node.Sync. Without
// that option only the master changes a table. A slave that is still copying the values makes reads wait.
//
// A RocketMQ broker knows no tables: its retention deletes their values.
//
// # Limits
//
// Each node has all keys in memory, and reads the values from its log. warmlog.TableLimits bound both. A key has 1 to
// [MaxKey] bytes of any kind. Key and value together must fit into warmlog.Options.MaxBody, less 11 bytes. The values
// count for Retention.MaxBytes, like messages.
//
// # Corruption
//
// If the last change of a key is corrupt at all nodes, the key is lost. Reading it fails with warmlog.ErrCorrupt, and
// never returns an older value. A lost key has a version, and the next set or delete cures it.
//
// Rarely, neither a corrupt record nor its queue still tells which key it has changed, as after the loss of a segment
// and of the queues. Each key that has not changed since then counts as lost, and so does each absent one. To get out
// of that, copy what [Table.List] still returns, and drop the table.
package kv
