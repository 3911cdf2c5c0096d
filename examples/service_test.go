package examples

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestServiceHasAtMost50LinesAndNoRoles(t *testing.T) {
	source, err := os.ReadFile("service/main.go")
	must(t, err)
	if lines := bytes.Count(source, []byte("\n")); lines > 50 {
		t.Errorf("the service has %d lines", lines)
	}
	for _, role := range []string{"master", "slave", "leader"} {
		if bytes.Contains(bytes.ToLower(source), []byte(role)) {
			t.Errorf("the service mentions a %s", role)
		}
	}
}

const serviceKeys = 4

// printedJobs returns the numbers of the printed jobs. It checks that no run of a node has gone back within a key.
func (p *trio) printedJobs() (numbers []int) {
	for _, printed := range p.outputs {
		var last [serviceKeys]int
		for _, line := range printed.lines() {
			var number int
			_, err := fmt.Sscanf(line, `"job %d"`, &number)
			must(p.t, err)
			if number < last[number%serviceKeys] {
				p.t.Fatalf("job %d follows job %d", number, last[number%serviceKeys])
			}
			last[number%serviceKeys], numbers = number, append(numbers, number)
		}
	}
	return numbers
}

// No request is repeated, so each node that runs must take jobs, also right after the kill of any other one.
func TestServiceRunsEachJobWhileAnyNodeIsDead(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	p := startTrio(t, "service")
	var accepted []int
	send := func(at int) {
		for range 10 {
			key, body := len(accepted)%serviceKeys, fmt.Sprint("job ", len(accepted))
			waitfor.Return(t, body, func() {
				url := fmt.Sprint(p.http[at], "/jobs/key", key)
				if status, answer := call(t.Context(), "POST", url, body); status != http.StatusOK {
					t.Errorf("%s: status %d, %s", body, status, answer)
				}
			})
			accepted = append(accepted, len(accepted))
		}
	}
	for dead, kill := range p.kill {
		send(dead)
		kill()
		send((dead + 1) % 3)
		send((dead + 2) % 3)
		p.start(dead)
	}
	waitfor.State(t, "the accepted jobs", func() ([]int, bool) {
		printed := p.printedJobs()
		missing := slices.DeleteFunc(slices.Clone(accepted), func(job int) bool {
			return slices.Contains(printed, job)
		})
		return missing, len(missing) == 0
	})
}
