// Package archive tests a store with an archive in a directory, through its API and on a simulated clock. The tests of
// nodes, brokers, crashes and releases with an archive are with the other tests of those. The mistakes of
// an operator are also tried in S3, in real time.
package archive
