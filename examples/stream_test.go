package examples

import (
	"bytes"
	"fmt"
	"io"
	"os/exec"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const (
	streamKeys   = 7
	streamWindow = 8 // events that may be unacknowledged
)

// streamInput is the input of a producer, and takes its acknowledgements. Each of those releases the next event. So the
// producer sends batches, and neither reaches an end nor runs away from the consumer.
type streamInput struct {
	output
	pipe     io.Writer
	released int
}

func (in *streamInput) Write(b []byte) (int, error) {
	in.release(bytes.Count(b, []byte("\n")))
	return in.output.Write(b)
}

func (in *streamInput) release(events int) {
	for range events {
		_, _ = fmt.Fprintf(in.pipe, "key%d %d\n", in.released%streamKeys, in.released) // fails after a kill
		in.released++
	}
}

// produce starts a producer of the events "KEY NUMBER", and returns the count of those that were acknowledged. It
// always has the same name and input.
func (p *trio) produce() (acknowledged func() int, kill func()) {
	cmd := exec.Command(p.program, "-produce", "test", p.http[0], p.http[1], p.http[2])
	pipe, err := cmd.StdinPipe()
	must(p.t, err)
	input := &streamInput{pipe: pipe}
	input.release(streamWindow)
	cmd.Stdout = input
	return func() int { return len(input.lines()) }, run(p.t, cmd)
}

// printedEvents returns the numbers of the printed events by partition and offset. It checks that each change of the
// master has repeated at most one batch. Such a change begins a new series of consecutive offsets.
func (p *trio) printedEvents() map[int32]map[int64]int {
	const maxBatch = 32
	partitions, series, repeated := map[int32]map[int64]int{}, map[int32]int{}, map[int32]int{}
	for _, printed := range p.outputs {
		next := map[int32]int64{}
		for _, line := range printed.lines() {
			var partition int32
			var offset int64
			var key, number int
			_, err := fmt.Sscanf(line, `%d %d "key%d %d"`, &partition, &offset, &key, &number)
			must(p.t, err)
			if want, ok := next[partition]; !ok || offset != want {
				series[partition]++
			}
			next[partition] = offset + 1
			if partitions[partition] == nil {
				partitions[partition] = map[int64]int{}
			}
			if earlier, ok := partitions[partition][offset]; ok && earlier != number {
				p.t.Fatalf("%s has replaced the event %d", line, earlier)
			} else if ok {
				repeated[partition]++
			}
			partitions[partition][offset] = number
		}
	}
	for partition, count := range repeated {
		if count > maxBatch*(series[partition]-1) {
			p.t.Fatalf("partition %d repeats %d events in %d series", partition, count, series[partition])
		}
	}
	return partitions
}

// awaitTrims waits until all events are printed and trimmed.
func (p *trio) awaitTrims() {
	store := storetest.Open(p.t, p.dirs[1], warmlog.Options{ReadOnly: true})
	for partition := range p.printedEvents() {
		waitfor.State(p.t, "the trim of all events", func() ([2]int64, bool) {
			first, end, err := store.QueueBounds(p.t.Context(), "events", partition)
			return [2]int64{first, end}, err == nil && first > 0 && first == end
		})
	}
}

func TestStreamKeepsEachEventOnceAcrossKills(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	p := startTrio(t, "stream")
	acknowledged, kill := p.produce()
	p.crash(acknowledged)
	kill()
	p.awaitTrims()
	again, kill := p.produce() // it begins with the first event, and these are trimmed
	waitfor.AtLeast(t, "events of the restarted producer", acknowledged()+10, again)
	kill()

	waitfor.State(t, "the acknowledged events", func() (int, bool) {
		count := 0
		for _, numbers := range p.printedEvents() {
			for _, number := range numbers {
				if number < again() {
					count++
				}
			}
		}
		return count, count >= again()
	})
	p.killAll()
	store := storetest.Open(t, p.dirs[1], warmlog.Options{ReadOnly: true})
	seen := map[int]bool{}
	for partition, numbers := range p.printedEvents() {
		last := -1
		for offset := range int64(len(numbers)) {
			number, ok := numbers[offset]
			if !ok || number <= last || seen[number] {
				t.Fatalf("partition %d, offset %d: event %d (%t) follows %d", partition, offset, number, ok, last)
			}
			last, seen[number] = number, true
		}
		first, end, err := store.QueueBounds(t.Context(), "events", partition)
		if err != nil || first == 0 || end > int64(len(numbers))+streamWindow {
			t.Errorf("partition %d has %d events, and stores %d to %d: %v", partition, len(numbers), first, end, err)
		}
	}
}
