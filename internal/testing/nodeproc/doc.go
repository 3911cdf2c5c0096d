// Package nodeproc runs a node in a process of its own, and lets a test call it. The test can kill or suspend the
// process, and its consumers outlive the node that they have read from.
//
// The child calls [Serve], and the test [Start]. They speak JSON-RPC on the child's standard input and output.
//
// tests/upgrade also calls the child of the last release, which has its own version of this package. So keep the names
// and the JSON of the calls. It also adds its file testdata/configured.go to both versions.
package nodeproc
