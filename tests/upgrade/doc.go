// Package upgrade tests the two promises against real releases: what any release has stored opens whole, and the
// programs and groups of the last release can be upgraded.
//
// # Stores
//
// The stores of all releases are committed, so their tests build no release. testdata/README.md at the root lists their
// kinds. These files check each store:
//
//	stores_test.go                messages, keys and the output of cat
//	unchanged_linux_test.go       an upgrade with unchanged options deletes nothing
//
// These check the stores of some kinds. Most also have the function with which a release leaves such a store:
//
//	cluster_stores_linux_test.go  three nodes of cluster.Open with a table, timers, jobs and a dead letter
//	work_linux_test.go            timers, leases, open transactions, users, and the values in etcd
//	pair_linux_test.go            settings, deletions, ages, batches and backups of a pair of brokers
//	consumers_linux_test.go       records of commits, results, batch keys and holders
//	topics_linux_test.go          topics with limits, deletions and headers, also with an archive
//	archive_branch_linux_test.go  the branches of an archive
//	amended_linux_test.go         the large tables of a killed store
//	trim_linux_test.go            trims and their summary
//	history_linux_test.go         a slave that has started over, and is a source
//	voters_linux_test.go          the state of voters
//	format1_test.go               the migration of format 1
//	adoption_test.go              which stores count as RocketMQ's
//	retention_linux_test.go       the retention of serve in old stores
//	spared_test.go                the segments that release 0.6 keeps above a limit
//	newer_test.go                 files of later releases
//
// # Groups and programs
//
// The other tests run the last release beside the working tree. They build its tool and the programs in testdata from
// the git history, and are long tests. The most important ones are in these files:
//
//	cluster_linux_test.go         nodes of cluster.Open are upgraded while each takes appends and sets, and runs jobs
//	rolling_linux_test.go         brokers are upgraded under load, as a static pair and with etcd
//	voters_linux_test.go          the same with voters
//	credentials_linux_test.go     the same for a group without a secret, which then gets one
//	embedded_linux_test.go        the same for embedded nodes; archives, trims and deletions between releases
//	recognition_linux_test.go     both releases read the same secret from a file, and pass changes of users on
//	refusal_linux_test.go         a node of release 0.7 is refused, and no message is lost
//	examples_test.go              the examples of the last release compile
//
// # After a release
//
//  1. If the release has added a record or a file, let a recorder in record_linux_test.go leave it, and a test check
//     it. Then set lastRelease in tool_test.go to the first seven digits of its commit.
//  2. Add its stores to testdata with the command below, which needs etcd and replaces no store. Add them to
//     testdata/README.md.
//  3. Add its commit to CHANGELOG.md. Let watermill/go.mod require it, because the replace directive has no effect for
//     the users of that module. "go test ./tests/repo -run FetchedModules" prints the version.
//  4. Look for changed meanings, which no compiler shows. Compare the documentation of the public packages with that of
//     the former release. Try each changed sentence about a default, a limit or a callback with both releases, and
//     compare their benchmarks in alternating runs. Repair what a program would notice.
//
// This command records the stores:
//
//	WARMLOG_TESTS=long go test ./tests/upgrade -run 'TestRecord$' -record
package upgrade
