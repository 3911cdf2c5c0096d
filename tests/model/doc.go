// Package model tests retention, trims, unique keys, timers, delay levels and groups together, on small disks. A seed
// selects the configuration and the steps of a run. The steps use the public API, and include kills, snapshots, and a
// clock that is ahead or behind by minutes to years. TestModelOfWork checks these rules:
//
//   - No accepted message or work disappears without a reported reason that applies. Waiting messages are delivered
//     exactly once. With Retention.KeepUnread, only trims and ages remove unacknowledged messages.
//     An acknowledged message is repeated only after a crash with the condition ProgressUnsaved.
//   - Producers are refused only if the disk is full, apart from margins and the size of the waiting messages.
//   - A full store drains: it delivers its waiting messages, its groups acknowledge their messages one by one,
//     retention frees the disk, and appends succeed again. Leases and acknowledgements never fail for lack of space.
//     The disk also gets free without a limit of size, once all messages are trimmed or have expired.
//   - No message expires before the age of its topic. The store has to trust a clock that is ahead at a check. Apart
//     from that, a message of a right clock has its true age: see model.highestAge and model.isOutvoted.
//   - With a right clock, each message expires within three times its age: see boundInAges.
//   - Removed messages never come back, and the numbering continues.
//   - Each message that a group loses unread by retention is reported, and none twice.
//   - A retry is a duplicate within the window that the store reports, and its key is free after the window.
//
// A run takes place in a child process, which appends each event to a history. The model is a function of that history,
// so that the next child continues after a kill. Background goroutines make the runs of one seed differ. The model
// accepts each order of their work.
//
//	config_test.go   what a seed selects
//	steps_test.go    the steps of a run
//	removal_test.go  the steps that trim messages, or let them expire
//	drain_test.go    filling and draining the store
//	session_test.go  an open store, and the comparison of its queues with the model
//	history_test.go  the events
//	model_test.go    the expected state, and the rules for messages and work
//	expiry_test.go   the rules for deleted segments
//	trim_test.go     the rules for trim records, and for the reports of removals
//	clock_test.go    the rules for ages, also under wrong clocks
//	keys_test.go     retries, and the rules for unique keys
//	refusal_test.go  the rule for refused producers
//	process_test.go  the test and its child processes
//	planted_test.go  deliberate bugs, which the test must find
//
// By default the test runs fixed seeds for a few seconds. Without root it uses a directory, which never fills up. After
// a change of retention, scheduling or groups, run random seeds on all file systems for a longer time:
//
//	go test ./tests/model -v -run TestModelOfWork -timeout 0 -model.time 20m
//
// The last line counts what the runs have done. A failed run prints its seed, and -model.seed repeats it. With
// -model.keep DIR, the history of a failed run is saved there. -model.skip omits steps, to find a shorter run.
// A stuck store fails its run after three minutes, or earlier with WARMLOG_MODEL_TIMEOUT=20s.
package model
