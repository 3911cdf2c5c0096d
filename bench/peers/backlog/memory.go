package main

import (
	"fmt"
	"os"
	"strings"
)

// memoryNeed estimates the bytes that a run takes. Most of them are for the volumes, which are in memory. Each holds
// the fill, and about 30 % more for headers, queues, copies of the backlog, and the sends of the rows.
func (d driver) memoryNeed(s shape) int64 {
	return int64(d.nodes)*(fullPlan.fillBytes(s)*13/10+d.memory) + clientHeap
}

// availableMemory returns the bytes that programs can still get. Source: proc_meminfo(5).
func availableMemory() (int64, error) {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), "MemAvailable:")
	var kibibytes int64
	if _, err := fmt.Sscan(rest, &kibibytes); err != nil {
		return 0, fmt.Errorf("read MemAvailable in /proc/meminfo: %w", err)
	}
	return kibibytes << 10, nil
}
