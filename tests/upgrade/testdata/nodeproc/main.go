// Nodeproc is the child process of package nodeproc. The tests build it with the source of a release, too.
package main

import "github.com/warmlog/warmlog/internal/testing/nodeproc"

func main() { nodeproc.Serve(nil) }
