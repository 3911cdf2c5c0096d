#!/bin/sh
# run.sh [TIME] [TARGET...]: fuzzes each target for a duration (30s) or a number of executions (1000000x).
# The TIME "short" is 5000x, or what the line "//fuzz:short 100x" above a slow target says. It is no duration, because
# go test can fail with "context deadline exceeded" when the time is over.
# The default is all targets of the module for 30s. It stops at the first failure, whose input is then in
# testdata/fuzz. PARALLEL is the number of workers (default 2).
set -eu
cd "$(dirname "$0")/.."
time=${1:-30s}
[ $# -eq 0 ] || shift
# Lines of the form FILE:func TARGET.
targets=$(grep -roE --include '*_test.go' --exclude-dir interop --exclude-dir testdata '^func Fuzz[A-Za-z0-9]+' .)
[ $# -gt 0 ] || set -- $(echo "$targets" | sed 's/.*:func //')
# Stores are rewritten for each input: use a tmpfs if there is one.
disk=${TMPDIR:-/tmp}
fast=$disk
if [ -z "${TMPDIR:-}" ] && [ -d /dev/shm ] && [ -w /dev/shm ]; then
	fast=/dev/shm
fi
for target in "$@"; do
	export TMPDIR="$fast"
	case $target in FuzzColdReads | FuzzBacklogCache) TMPDIR=$disk ;; esac # a tmpfs is always resident
	file=$(echo "$targets" | sed -n "s/:func $target\$//p")
	if [ -z "$file" ]; then
		echo "$0: there is no fuzz target $target" >&2
		exit 2
	fi
	limit=$time
	if [ "$time" = short ]; then
		limit=$(grep -B 1 "^func $target(" "$file" | sed -n 's|^//fuzz:short ||p')
		limit=${limit:-5000x}
	fi
	echo "== $target $limit"
	go test -vet=off -run '^$' -fuzz "^$target\$" -fuzztime "$limit" -fuzzminimizetime 200x -parallel "${PARALLEL:-2}" \
		"$(dirname "$file")"
done
