package storetest

import (
	"bufio"
	"os"
	"strconv"
	"strings"
	"testing"
)

// Usage counts what this process read by system calls.
type Usage struct{ Bytes, Calls int64 }

// ioCounters returns the figures of /proc/self/io by name.
func ioCounters(t testing.TB) map[string]int64 {
	t.Helper()
	f, err := os.Open("/proc/self/io")
	if err != nil {
		t.Skip("needs a kernel that counts the reads of a process:", err)
	}
	defer f.Close()
	counters := map[string]int64{}
	for lines := bufio.NewScanner(f); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ": ")
		counters[name], _ = strconv.ParseInt(value, 10, 64)
	}
	return counters
}

func used(t testing.TB) Usage {
	t.Helper()
	counters := ioCounters(t)
	return Usage{counters["rchar"], counters["syscr"]}
}

// Written returns the bytes that this process writes by system calls during a function.
func Written(t testing.TB, f func()) int64 {
	t.Helper()
	before := ioCounters(t)["wchar"]
	f()
	return ioCounters(t)["wchar"] - before
}

// Cost returns the number of reads and bytes that a function causes.
func Cost(t testing.TB, f func()) Usage {
	t.Helper()
	a := used(t)
	b := used(t) // the cost of the measurement
	f()
	c := used(t)
	return Usage{c.Bytes - b.Bytes - (b.Bytes - a.Bytes), c.Calls - b.Calls - (b.Calls - a.Calls)}
}
