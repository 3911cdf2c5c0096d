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
