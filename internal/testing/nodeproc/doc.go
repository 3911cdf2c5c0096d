// Package nodeproc runs a node in a process of its own, and lets a test call it. The test can kill or suspend the
// process, and its consumers outlive the node that they have read from.
//
// The child calls [Serve], and the test [Start]. They speak JSON-RPC on the child's standard input and output.
//
// service.go uses only the API of release 0.4, because tests/upgrade also builds that file in the source of a release.
// For the same reason, commit.go and take.go use only the API of release 0.5.
package nodeproc
