// Package cluster runs brokers, name servers and clients as processes in a virtual network, disturbs them, and checks
// that no acknowledged message is lost.
//
//	main_linux_test.go      the namespaces of a test run
//	network_linux_test.go   hosts, and connections that drop or delay packets in one direction
//	process_linux_test.go   processes that are killed, paused and restarted
//	cluster_linux_test.go   the brokers of a cluster
//	client_linux_test.go    requests of RocketMQ's clients
//	workload_linux_test.go  a producer of numbered messages, and a consumer with progress
//	faults_linux_test.go    faults, and their random choice
//	static_linux_test.go    tests of clusters whose roles come from the configuration
//	operator_linux_test.go  commands of an operator whose cluster has a lease
//	lease_linux_test.go     tests of clusters that elect their leader, with each kind of lease
//	etcd_linux_test.go      etcd, and tests in which it was restored or has lost its data
//	voters_linux_test.go    the voters of package raftlease, and tests in which their leader or their disks fail
//	outage_linux_test.go    a benchmark of the time without acknowledgements after each failure
//	history_test.go         the calls of clients and their results
//	check_test.go           the promises that a history must keep
//
// A test of elections runs in three setups: three brokers with etcd, three brokers with a voter each, and a pair with
// an arbiter. A voter's state is on the disk of its broker. Faults hit the arbiter and its disk like a broker.
//
// The tests need root and Linux. Everything runs in its own PID, mount and network namespaces, so that nothing stays on
// the machine, even if the test is killed.
//
// Faults are: brokers that are killed, stopped or paused; lost packets between two hosts, in one or both directions; name
// servers and etcd that accept connections and never answer; slow networks; power cuts; full, frozen and new disks. At most
// one node at a time loses data. The clock of the machine is not changed, as Linux has none for a single process.
//
// One round of random faults takes about half a minute. This runs them for hours, until the first violation:
//
//	WARMLOG_CRASH_SEED=$RANDOM WARMLOG_CRASH_ROUNDS=1000 \
//		go test ./tests/cluster -count 1 -run RandomFaults -timeout 0 -failfast -v
//
// The option -count is necessary, as the cache of go test does not know the tool that the tests build.
//
// A failed round prints its seed, its faults and the part of the history that concerns the violation.
// The first round has a fixed seed, or WARMLOG_CRASH_SEED, and each further round the next number. A seed repeats the
// choice of faults. Their effect can differ, as it depends on timing.
package cluster
