package purge

import (
	"cmp"
	"context"
	"slices"
)

// Plan is a selection that a master has made for another node. That node then asks for each trim with its offset. So a
// fail-over between the steps cannot make the next master select messages that have arrived since.
type Plan struct {
	// Result is that of a dry run.
	Result Result `json:"result"`
	// Below has the offset for the trim of each queue, by its id.
	Below map[int32]int64 `json:"below"`
	// Segments has the physical offsets at which the master's segments begin.
	Segments []int64 `json:"segments"`
}

// Plan finds the offsets of the trims, and changes nothing.
func (p *Purge) Plan(ctx context.Context) *Plan {
	ids, offsets := p.ids(), make([]int64, len(p.queues))
	result := runEach(ids, func(i int) (q Queue, err error) {
		q, offsets[i], err = p.measure(ctx, p.queues[i])
		return q, err
	})
	plan := &Plan{Result: *result, Below: map[int32]int64{}, Segments: p.segments}
	for i, id := range ids {
		plan.Below[id] = offsets[i]
	}
	return plan
}

// Run is [Purge.Run] and [Purge.DeleteSegments] with functions that reach the master.
func (p *Plan) Run(trim func(id int32, below int64) error, retain func() Retention) *Result {
	var ids []int32
	for _, q := range p.Result.Queues {
		ids = append(ids, q.ID)
	}
	r := runEach(ids, func(i int) (Queue, error) {
		below, exists := p.Below[ids[i]]
		if !exists { // the queue has never had a message
			return p.Result.Queues[i], nil
		}
		return p.Result.Queues[i], trim(ids[i], below)
	})
	r.Failed = slices.Sorted(slices.Values(append(r.Failed, p.Result.Failed...)))
	if r.Failure = cmp.Or(p.Result.Failure, r.Failure); r.Failure == "" {
		r.addRetention(p.Segments, retain())
	}
	return r
}
