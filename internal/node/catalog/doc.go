// Package catalog has the topics of a node or broker: their table, its file config/topics.json, and the way of their
// limits into retention.
//
// Each change is a record in work.SettingsQueue with the entry before and after it. The file is the snapshot of these
// records, in RocketMQ's format. So a node and a broker open each other's stores with the same topics.
//
// At a node, every change is such a record, and a [Catalog] applies them. A broker also gets topics without records:
// from clients, from RocketMQ and from its files. Its package settings therefore fills the same [Topics] itself,
// and merges them with those of other brokers.
//
// Invariants:
//
//   - Reading or changing one entry takes constant time. The maps of a snapshot are never changed.
//   - The table of a Catalog is the result of the confirmed records, or it knows that it lacks some. No limit of a
//     topic and no age then removes a message.
//
// A change reaches the table only when the high watermark passes its record, so no caller sees a change that is not
// confirmed. It leaves the table and the file before a truncation removes that record. The deletion of a topic is one
// batch with the records for its messages, receipts and offsets, so a crash keeps all of it or none.
//
// change.go writes the changes. exchange.go gets the table from other nodes if the log lacks records, and keeper.go
// passes the limits to retention.
//
// Lock order: the lock of a name, Catalog.exchanging, the reader's locks, Catalog.saving, Catalog.mu, those of the
// table. Keeper.mu is locked before Catalog.exchanging.
package catalog
