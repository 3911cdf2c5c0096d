package pipeline_test

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/store/pipeline"
	"github.com/warmlog/warmlog/message"
)

// scan passes numbered records to a pipeline, in buffers that are overwritten when they come back.
func scan(p *pipeline.Pipeline, buffers, records uint32) error {
	buf := p.Trade(nil)
	for i := range buffers {
		buf = slices.Grow(buf[:0], int(records)*4)
		for j := range records {
			buf = binary.BigEndian.AppendUint32(buf, i*records+j)
			v := message.ViewOf(buf[len(buf)-4:])
			p.Put(&v)
		}
		if i < buffers-1 {
			buf = p.Trade(buf)
		}
	}
	return p.Drain()
}

func number(v *message.View) uint32 { return binary.BigEndian.Uint32(v.Raw()) }

func TestEachStageGetsAllRecordsInOrder(t *testing.T) {
	var next [3]uint32
	var stages []func(*message.View) error
	for i := range next {
		stages = append(stages, func(v *message.View) error {
			if got := number(v); got != next[i] {
				t.Errorf("stage %d got record %d instead of %d", i, got, next[i])
			}
			next[i]++
			return nil
		})
	}
	p := pipeline.New(stages...)
	if err := scan(p, 100, 50); err != nil || next != [3]uint32{5000, 5000, 5000} {
		t.Errorf("the stages got %d records of 5000, %v", next, err)
	}
	p.Close()
}

func TestFailedStageStopsAll(t *testing.T) {
	failure := errors.New("full disk")
	last := uint32(0)
	p := pipeline.New(
		func(v *message.View) error {
			if last = number(v); last == 120 {
				return failure
			}
			return nil
		},
		func(*message.View) error { return nil },
	)
	defer p.Close()
	if err := scan(p, 10, 50); !errors.Is(err, failure) || last != 120 {
		t.Errorf("the last record was %d, %v", last, err)
	}
}
