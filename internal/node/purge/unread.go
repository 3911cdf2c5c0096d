package purge

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/store/readers"
)

// Unread is the number of messages of a queue that a group would lose before it has consumed them.
type Unread struct {
	Group    string `json:"group"`
	Messages int64  `json:"messages"`
}

// maxUnread limits the entries of Unread in a result. With the longest names of groups, and the most queues that a
// broker allows, the result then fits into a frame of 16 MiB.
const maxUnread = 20_000

// AddUnread adds the losses of groups to the result of a dry run.
func (r *Result) AddUnread(topic *readers.Topic) {
	byGroup := func(a, b readers.Reader) int { return cmp.Compare(a.Group, b.Group) }
	listed := 0
	for i := range r.Queues {
		q := &r.Queues[i]
		if q.Trimmed == 0 {
			continue
		}
		for _, reader := range slices.SortedFunc(topic.Of(q.ID), byGroup) {
			lost := min(q.Trimmed, q.MinOffset-reader.Offset)
			if lost <= 0 || reader.IsDuplicate {
				continue
			}
			if listed++; listed > maxUnread {
				const format = "too many groups lose unread messages: the list is incomplete from queue %d on"
				r.Notes = append(r.Notes, fmt.Sprintf(format, q.ID))
				return
			}
			q.Unread = append(q.Unread, Unread{reader.Group, lost})
		}
	}
}
