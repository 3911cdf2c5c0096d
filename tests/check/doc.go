// Package check tests the script ./check. It runs a copy of the script in a small module, whose tests record how they
// were run.
package check
