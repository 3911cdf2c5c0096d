// Package store tests a store through its public API: appends, pulls, searches, recovery, retention, deletions,
// snapshots, truncation and the copying of a log.
//
// Related packages:
//
//	tests/faults  corrupt, missing and foreign files, and the limits of a process
//	tests/crash   killed processes, power cuts, and disks that fail, are full or slow
//
// Shared helpers are in internal/testing/storetest.
//
// WARMLOG_CORPUS=DIR runs the tests of RocketMQ's stores also on each DIR/*/store.
package store
