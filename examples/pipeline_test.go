package examples

import (
	"bufio"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

// endlessText has lines of up to three words, which all differ.
type endlessText struct{ words int }

func (e *endlessText) Read(b []byte) (int, error) {
	e.words++
	line := []string{fmt.Sprint("a", e.words), fmt.Sprint("b", e.words), fmt.Sprint("c", e.words)}
	return copy(b, strings.Join(line[:e.words%4], " ")+"\n"), nil
}

func TestPipelineStoresEachResultOnceAcrossKills(t *testing.T) {
	long.Slow(t)
	program, dir, random := build(t, "pipeline"), t.TempDir(), storetest.Chance(t)
	const kills = 8
	text := &endlessText{}
	for range kills {
		cmd := exec.Command(program, dir)
		cmd.Stdin = text
		stdout, err := cmd.StdoutPipe()
		must(t, err)
		kill, batches := run(t, cmd), bufio.NewScanner(stdout)
		for range 2 + random.IntN(50) { // the second batch follows the commit of the first
			waitfor.True(t, "the next batch", batches.Scan)
		}
		kill()
	}

	n, err := node.Open(t.Context(), dir, node.Options{})
	must(t, err)
	defer func() { must(t, n.Close()) }()
	bodies := func(topic string) (all []string) {
		for record, err := range n.Store().Messages(t.Context(), topic, 0, 0) {
			must(t, err)
			all = append(all, string(record.Body()))
		}
		return all
	}
	offset, _, err := n.Offset(t.Context(), "lines", "splitter", 0)
	must(t, err)
	got, want := bodies("words"), strings.Fields(strings.Join(bodies("lines")[:offset], " "))
	if offset < kills || !slices.Equal(got, want) {
		t.Errorf("%d stored words differ from the %d words of %d committed lines", len(got), len(want), offset)
	}
}
