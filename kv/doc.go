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
// that option only the master changes a table.
//
// Reads and watches wait while their node is not current, in any kind of group:
//
//   - after a start, until it has caught up with a master, and while it still copies the values;
//   - at a slave that has had no master for replication.Options.DeadAfter, or whose master is not current;
//   - at a new master, until its slaves have confirmed all that it has taken over;
//   - at a master that may have been replaced: its lease has run out, or it has none, and the slaves that an append
//     needs have not answered for DeadAfter. A static master that waits for no slave cannot notice that.
//
// If the context ends first, the error is also an [ErrStale], and has the reason. [AllowStale] reads without that wait.
// A node that is alone never waits, and neither does a store without replication, such as a read-only one. A slave with
// RocketMQ's protocol is not told where the log of its master ends, so it is current as soon as it follows.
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
