// Package storetest is shared by the tests of stores. A [Store] writes files in RocketMQ's format, with control over
// every byte that matters to a reader: sizes, blanks, store times, transaction types, holes, and bytes after the end of
// the log.
//
//	s := storetest.New(t, dir, storetest.Options{SegmentSize: 64 << 10})
//	first := s.Add("orders", 0, 200) // a message for Check
//	s.Close()                        // or Kill
//
// It writes as a broker does: the record, then its queue entry, then its keys. Nothing is on disk before [Store.Flush],
// [Store.Close] or [Store.Kill].
//
// Other files open stores, read them completely, change their files, and measure reads.
//
// The package imports the engine. Tests inside of packages that the engine imports cannot use it.
package storetest
