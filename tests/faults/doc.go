// Package faults tests how a store handles faults of its files and limits of its process while the process survives:
// corrupt, missing, truncated and foreign files, exhausted descriptors and mappings, and readers beside a writer.
// Most of these faults were reported by users of comparable engines.
//
// Related packages:
//
//	tests/store    the store through its API
//	tests/crash    killed processes, power cuts, and disks that fail, are full or slow
//	tests/memory   page residency, and processes with little memory
//	tests/interop  RocketMQ's clients, brokers and tools
//
// The tests of a single source file are next to it. Shared helpers are in internal/testing/storetest.
//
// WARMLOG_SCALE=1 runs some tests at full size. WARMLOG_CRASH_ROUNDS=10 runs randomized tests ten times as long.
package faults
