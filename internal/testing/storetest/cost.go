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

func used(t testing.TB) Usage {
	t.Helper()
	f, err := os.Open("/proc/self/io")
	if err != nil {
		t.Skip("needs a kernel that counts the reads of a process:", err)
	}
	defer f.Close()
	var u Usage
	for lines := bufio.NewScanner(f); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ": ")
		n, _ := strconv.ParseInt(value, 10, 64)
		switch name {
		case "rchar":
			u.Bytes = n
		case "syscr":
			u.Calls = n
		}
	}
	return u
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
