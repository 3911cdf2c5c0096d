// Package upgrade tests that the stores of each release open whole, and that a cluster can be upgraded node by node.
//
//	stores_test.go                the committed stores: messages, keys, progress, epochs, delay levels
//	work_linux_test.go            timers, leases, open transactions, users, and the values in etcd
//	amended_linux_test.go         trims, and the large tables of a killed store
//	consumers_linux_test.go       records of commits, results, batch keys and holders
//	topics_linux_test.go          topics with limits, deletions and headers, also with an archive
//	history_linux_test.go         a slave that has started over, and is a source
//	voters_linux_test.go          the state of voters, and their upgrade one by one
//	format1_test.go               the migration of format 1
//	newer_test.go                 files of later releases
//	adoption_test.go              which stores count as adopted
//	retention_linux_test.go       the retention of serve in adopted stores
//	rolling_linux_test.go         each release and this code in one cluster, under load
//	writers_linux_test.go         each release as master and as slave of this code, with many writers
//	offsets_test.go               the offsets of groups at embedded nodes of releases and of this code
//	wire1_linux_test.go           release 0.1 and this code in one pair, by RocketMQ's protocol
//	tool_test.go                  builds the tools
//	embedded_test.go              builds programs that embed a node
//	process_linux_test.go         brokers as processes
//	client_linux_test.go          requests of RocketMQ's clients
//	load_linux_test.go            a producer that checks its acknowledgements
//
// The tools of releases are built from the git history. After a release, set lastRelease to its commit, keep the
// former one in earlierReleases, and add its stores to testdata:
//
//	WARMLOG_TESTS=long go test ./tests/upgrade -run OfLastRelease -record
package upgrade
