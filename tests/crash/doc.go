// Package crash tests stores whose process is killed, whose machine loses power, or whose disk fails, is full or is
// slow. All acknowledged messages must survive, and a store must not contain anything else.
//
// Most tests run the test binary again as a child that writes a store:
//
//	child_test.go          the child, its plan and its reports
//	journal_test.go        starts and kills children, and compares stores with their reports
//	disk_test.go           a disk in an image file, for power cuts and full disks; needs root
//	trace_linux_test.go    kills a child after its n-th change of a file
//	seccomp_linux_test.go  blocks the syncs and unlinks of a child
//	planted/               deliberate bugs, which the tests must find
//	exactly_once_test.go   writers that compete for unique keys and expected ends, checked by porcupine
//	pipeline_*_test.go     consumers that store results with their commits, at nodes of package nodeproc
//	model_test.go          a leader and its follower under random faults, compared with a model
//
// The model runs a fixed number of random sequences, which takes half a minute. Run more of them after a change of
// recovery, truncation or retention. This takes several hours on two cores, and much less with TMPDIR in a tmpfs:
//
//	go test ./tests/crash -run TestModelOfFaults -timeout 0 -rapid.checks 5000
//
// A failed run is shrunk. The test prints the -rapid.failfile that repeats it.
//
// WARMLOG_CRASH_ROUNDS=10 multiplies the rounds of randomized tests by ten. WARMLOG_CRASH_SEED repeats the seed that a
// failed test has printed.
package crash
