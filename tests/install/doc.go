// Package install tests that library and tool work outside the checkout, as users get them. It finds files that a
// module zip lacks or refuses, and replace directives, which go install refuses.
//
// The test publishes the files of the working tree, committed or not, under a version of its own: as a tag of a local
// git repository, and as a module zip behind a file:// proxy. From each it compiles all packages and runs
// testdata/program.go in a new module, installs the tool, and checks --version and the demo.
//
//	WARMLOG_TESTS=full go test ./tests/install
//
// That version goes into a temporary module cache. The dependencies come from the user's module cache, which the
// configured proxy completes first. No other host is contacted. The builds use -trimpath, so that the build cache
// serves them although their directories are new; the first run compiles everything once.
//
// To test another way of publishing, add a function like publishZip.
package install
