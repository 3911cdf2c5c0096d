package metrics

import (
	"cmp"
	"context"
	"slices"

	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/trim"
)

// maxNamedTopics limits the topics that the row of a work queue names.
const maxNamedTopics = 3

// jobList is the part of the work queues that a request asks for.
type jobList struct {
	Rows []jobs // those with the most unfinished jobs first
	// All counts the work queues, and Selected those that pass the filter.
	All, Selected int
}

// jobs counts the messages of a work queue by their state.
type jobs struct {
	Group      string
	Topics     []string
	MoreTopics int `json:",omitempty"`
	// Waiting jobs can be taken now. Running ones are invisible: a worker has them, or they pause before their next
	// attempt. The journal has only the time of that attempt, so it cannot tell these two apart.
	Waiting, Running int64
	// Dead is the number of messages that DeadLetterTopic has in this log.
	Dead            int64
	DeadLetterTopic string
}

// listWorkers returns the progress of the work queues, sorted by group and topic. It omits that of the transactions of
// a broker.
func (h *handler) listWorkers(ctx context.Context) ([]workgroups.Progress, error) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	all, err := h.workers.List(ctx, h.store)
	isInternal := func(p workgroups.Progress) bool { return trim.IsInternalTopic(p.Lag.Topic) }
	return slices.DeleteFunc(slices.Clone(all), isInternal), err
}

// addJobs adds the selected work queues to a status. workers is a result of listWorkers.
func (h *handler) addJobs(ctx context.Context, s *status, workers []workgroups.Progress, wanted selection) {
	var rows []jobs
	for _, p := range workers {
		if len(rows) == 0 || rows[len(rows)-1].Group != p.Lag.Group {
			rows = append(rows, jobs{Group: p.Lag.Group})
		}
		rows[len(rows)-1].add(p)
	}
	if len(rows) == 0 {
		return
	}
	s.Jobs = &jobList{All: len(rows)}
	rows = slices.DeleteFunc(rows, func(j jobs) bool {
		return !wanted.has(j.Group) && !slices.ContainsFunc(j.Topics, wanted.has)
	})
	slices.SortStableFunc(rows, func(a, b jobs) int { return cmp.Compare(b.Waiting+b.Running, a.Waiting+a.Running) })
	s.Jobs.Selected, s.Jobs.Rows = len(rows), rows[:min(len(rows), wanted.rows)]
	for i := range s.Jobs.Rows {
		j := &s.Jobs.Rows[i]
		named := min(len(j.Topics), maxNamedTopics)
		j.Topics, j.MoreTopics = j.Topics[:named], len(j.Topics)-named
		j.DeadLetterTopic = parts.Of(h.store).Work.DeadLetterTopic(j.Group)
		if q, ok := parts.Of(h.store).Queues.Find(j.DeadLetterTopic, 0); ok {
			low, end, _ := q.Bounds(ctx) // addTopics reports the error
			j.Dead = end - low
		}
	}
}

func (j *jobs) add(p workgroups.Progress) {
	if len(j.Topics) == 0 || j.Topics[len(j.Topics)-1] != p.Lag.Topic {
		j.Topics = append(j.Topics, p.Lag.Topic)
	}
	j.Waiting += p.Lag.Messages() - p.Invisible
	j.Running += p.Invisible
}
