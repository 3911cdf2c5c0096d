package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// together sends a pipeline on each of some new connections. It returns how many commands got an error or no reply.
func together(b *testing.B, p *process, clients int, commands func(client int) [][]string) int {
	var all sync.WaitGroup
	var refused atomic.Int64
	for i := range clients {
		c, pipeline := dial(b, p.address), commands(i)
		all.Go(func() { _, _ = c.Write(encode(pipeline...)) }) // the reader notices a failure
		all.Go(func() {
			for range pipeline {
				if reply, err := c.receive(); err != nil || reply.kind == '-' {
					refused.Add(1)
				}
			}
		})
	}
	all.Wait()
	return int(refused.Load())
}

func repeated(times int, command string) func(int) [][]string {
	return func(int) [][]string { return slices.Repeat([][]string{strings.Fields(command)}, times) }
}

// BenchmarkMemory puts loads on a master and a slave that have 100 MiB each. It fails if the kernel kills one.
func BenchmarkMemory(b *testing.B) {
	large := "XADD s * f " + strings.Repeat("x", 3<<20)
	writers := func(b *testing.B, p *process) int { return together(b, p, 30, repeated(5, large)) }
	pending := func(entries int) func(*testing.B, *process) int {
		return func(b *testing.B, p *process) int {
			together(b, p, 4, repeated(entries/4, "XADD s * f v"))
			taken, _ := takeAll(dial(b, p.address))
			return entries - taken
		}
	}
	readers := func(b *testing.B, p *process) int {
		c := dial(b, p.address)
		var ids []string
		for range 50 {
			ids = append(ids, c.do(large).text)
		}
		return together(b, p, 100, func(i int) [][]string {
			return [][]string{{"XRANGE", "s", ids[i%len(ids)], "+", "COUNT", "2"}}
		})
	}
	connections := func(b *testing.B, p *process) int {
		return together(b, p, 5000, repeated(20, "XADD s * f "+strings.Repeat("x", 500)))
	}
	loads := map[string]func(*testing.B, *process) int{
		"writers": writers, "readers": readers, "connections": connections,
		"pending=200000": pending(200_000), "pending=1000000": pending(1_000_000),
		"pipelines": func(b *testing.B, p *process) int { return together(b, p, 200, repeated(5000, "XADD s * f v")) },
		"streams": func(b *testing.B, p *process) int {
			return together(b, p, 50, func(client int) (all [][]string) {
				for i := range 1000 {
					all = append(all, []string{"XADD", fmt.Sprint(client, "/", i), "*", "f", "v"})
				}
				return all
			})
		},
		"all": func(b *testing.B, p *process) int {
			return pending(400_000)(b, p) + writers(b, p) + readers(b, p) + connections(b, p)
		},
	}
	for _, name := range slices.Sorted(maps.Keys(loads)) {
		b.Run(name, func(b *testing.B) {
			master, slave := newPair(b)
			s := dial(b, slave.limitMemory(100<<20).start().address)
			c := dial(b, master.limitMemory(100<<20).start().address)
			c.eventually("XGROUP CREATE s g 0 MKSTREAM")
			peak := master.watchMemory()
			b.ReportMetric(float64(loads[name](b, master)), "refused")
			b.ReportMetric(peak(), "peak-anonymous-MiB")
			b.ReportMetric(master.cpu()/1e6, "cpu-s")
			c.want("+PONG", "PING")
			s.want("+PONG", "PING")
		})
	}
}
