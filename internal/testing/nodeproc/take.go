package nodeproc

import (
	"time"

	"github.com/warmlog/warmlog/group"
)

// Take lets a holder take the next message of a work queue, which is then invisible for an hour.
func (p *Process) Take(from Place, holder string) error { return do(p, "Take", Take{from, holder}) }

// Take is the argument of [Service.Take].
type Take struct {
	Place
	Holder string
}

func (s *Service) Take(take Take, _ *None) error {
	scheduler, err := s.scheduler()
	if err != nil {
		return err
	}
	g, err := group.Open(scheduler, take.Group, group.Options{AckWait: time.Hour})
	if err != nil {
		return err
	}
	var b group.Batch
	defer b.Release()
	return g.TakeFrom(s.ctx, group.Request{Topic: take.Topic, QueueID: take.Queue, Max: 1, Holder: take.Holder}, &b)
}
