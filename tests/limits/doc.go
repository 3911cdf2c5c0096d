// Package limits tests that a limit bounds the disk with otherwise default options: on small volumes, and in each form
// in which users run warmlog. The tests mount their volumes, so they need root. Long runs have a quick part of the
// table. This command runs all of it, also with volumes of 1 GiB, and takes a quarter of an hour:
//
//	WARMLOG_TESTS=full go test ./tests/limits -timeout 0
package limits
