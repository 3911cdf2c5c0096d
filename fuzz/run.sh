#!/bin/sh
# run.sh [TIME] [TARGET...]: fuzzes each target for a duration (30s) or a number of executions (1000000x).
# The default is all targets of the module for 30s. It stops at the first failure, whose input is then in
# testdata/fuzz. PARALLEL is the number of workers (default 2).
set -eu
cd "$(dirname "$0")/.."
time=${1:-30s}
[ $# -eq 0 ] || shift
[ $# -gt 0 ] || set -- $(git grep -hoE '^func Fuzz[A-Za-z]+' -- '*_test.go' ':!tests/interop' | sed 's/^func //')
# Stores are rewritten for each input: use a tmpfs if there is one.
disk=${TMPDIR:-/tmp}
fast=$disk
if [ -z "${TMPDIR:-}" ] && [ -d /dev/shm ] && [ -w /dev/shm ]; then
	fast=/dev/shm
fi
for target in "$@"; do
	echo "== $target $time"
	export TMPDIR="$fast"
	[ "$target" != FuzzColdReads ] || TMPDIR=$disk # a tmpfs is always resident
	package=$(dirname "$(git grep -l "^func $target(" -- '*_test.go')")
	go test -run '^$' -fuzz "^$target\$" -fuzztime "$time" -fuzzminimizetime 200x -parallel "${PARALLEL:-2}" "./$package"
done
