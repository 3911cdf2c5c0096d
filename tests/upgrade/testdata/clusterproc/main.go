// Clusterproc is the child process of package clusterproc. The tests build it with the source of the last release, too.
package main

import "github.com/warmlog/warmlog/tests/upgrade/internal/clusterproc"

func main() { clusterproc.Serve() }
