// Package compat tests that programs and scripts that were written against a release keep working. Each directory in
// testdata is the baseline of a release, and the working tree is compared with all of them. Additions pass.
//
//	api.txt       exported names of all importable packages, as Go declarations; apidiff compares them
//	structs.txt   JSON fields of exported structs with JSON tags
//	commands.txt  commands, flags with type and default, shorthands, and required flags; hidden ones count
//	output.txt    JSON fields in the output of the commands
//	cluster.txt   the same for the command cluster; its test needs etcd
//	http.txt      routes of serve --http, and the JSON fields of their answers
//	metrics.txt   metrics of a master and a slave, with type and label names
//
// The tests judge what a user sees. They build and run the tool, and a type may move to another package if an alias
// keeps its name. They need the go command, but neither root nor the history of the repository:
//
//	go test ./tests/compat
//
// If a test fails, restore the old name, deprecate it, and add the new one beside it. Do not edit a baseline.
//
// This command adds the baseline of a release. It takes the source from git, so REV is a tag or a commit:
//
//	go test ./tests/compat -record REV
//
// With -run it records some of the files, and only those are compared. A baseline may have a file known-breaks.txt with
// the subjects of accepted breaks, one per line, below a comment with the reason.
//
// A new command, kind of output line or metric enters a baseline only if a test makes the tool show it. Extend
// output_test.go or http_test.go before the next release is recorded.
//
// # After a release
//
//  1. Add its baseline as above, and check that its own tests run as below. List those that fail by chance in its
//     racy-tests.txt.
//  2. Set lastRelease in tests/upgrade/tool_test.go to that commit. Give the former one a name of its own, and add it
//     to earlierReleases and to the lists in embedded_test.go. Tests of features that it lacks must use that name.
//  3. Add its stores with "WARMLOG_TESTS=long go test ./tests/upgrade -run OfLastRelease -record". If the release has
//     added a record or a file, first make one of these tests write it.
//  4. Let watermill/go.mod require the release, because its replace directive has no effect for the users of that
//     module. "go test ./tests/repo -run FetchedModules" fails until then, and prints the version.
//  5. Look for changed meanings, which no baseline shows. "tests/compat/docdiff FORMER REV" prints how the
//     documentation of each public package has changed. Try each changed sentence about a default, a limit or a
//     callback with both releases, and compare their benchmarks in alternating runs. Repair what a program would
//     notice.
//  6. Add the commit to the table in docs/upgrading.md.
//
// # The tests of releases
//
// A baseline shows names and types, but not what a call does. So a long test takes the black-box tests of node, group
// and tests/store from each release since 0.5, and runs them with -short against the working tree. It
// needs the history of the repository. blackbox_test.go has the rule that selects the tests, and -v counts them:
//
//	WARMLOG_TESTS=long go test ./tests/compat -v -run TestsOfRelease
//
// The flag -release REV selects one release, and -only PATTERN some of its tests. If one fails, a program of that
// release may fail, too, so repair the code. Two lists beside the baseline name the exceptions, each in a line
// "PACKAGE TEST: REASON". TEST may be a subtest, and it must exist.
//
//	corrected-tests.txt  tests that expect a wrong result, which was corrected; they must fail
//	racy-tests.txt       tests that fail by chance, because they have a race of their own; their result does not count
//
// The tests use the helpers in the internal/testing of their own release, so a later repair of a helper does not reach
// them.
//
// No test is repeated. In each package, more than two thirds of all tests must run and pass.
package compat
