package purge

import (
	"fmt"
	"maps"
	"slices"
)

// Unread is the number of messages of a queue that a group would lose before it has consumed them.
type Unread struct {
	Group    string `json:"group"`
	Messages int64  `json:"messages"`
}

// Positions has the first offset that a group has not consumed, by group and queue of one topic. As for retention, a
// group with a position in one queue has consumed nothing of those in which it has none.
type Positions map[string]map[int32]int64

// Set adds the position of a group in a queue.
func (p Positions) Set(group string, queue int32, offset int64) {
	if p[group] == nil {
		p[group] = map[int32]int64{}
	}
	p[group][queue] = offset
}

// maxUnread limits the entries of Unread in a result. With the longest names of groups, and the most queues that a
// broker allows, the result then fits into a frame of 16 MiB.
const maxUnread = 20_000

// AddUnread adds the losses of groups to the result of a dry run.
func (r *Result) AddUnread(positions Positions) {
	groups, listed := slices.Sorted(maps.Keys(positions)), 0
	for i := range r.Queues {
		q := &r.Queues[i]
		if q.Trimmed == 0 {
			continue
		}
		for _, group := range groups {
			lost := min(q.Trimmed, q.MinOffset-positions[group][q.ID])
			if lost <= 0 {
				continue
			}
			if listed++; listed > maxUnread {
				const format = "too many groups lose unread messages: the list is incomplete from queue %d on"
				r.Notes = append(r.Notes, fmt.Sprintf(format, q.ID))
				return
			}
			q.Unread = append(q.Unread, Unread{group, lost})
		}
	}
}
