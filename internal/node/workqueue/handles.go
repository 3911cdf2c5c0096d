package workqueue

import (
	"github.com/warmlog/warmlog/internal/node/waitline"
	"github.com/warmlog/warmlog/internal/store/work"
)

// As returns a handle of the group whose writes have a class.
func (g *Group) As(class work.Class) *Group {
	handle := *g
	handle.class = class
	return &handle
}

// Admission decides whether a group takes the messages that it has read. An error leaves them visible, and ends the
// call. The broker uses it to lease no message for which its answer has no room.
type Admission func(messages int, bytes int64) error

// Admitting returns a handle of the group that takes only what admit allows.
func (g *Group) Admitting(admit Admission) *Group {
	handle := *g
	handle.admit = admit
	return &handle
}

// InLine returns a handle of the group for a package that has lines of its own. Its caller is the first of one. On that
// handle, [Group.Wait] joins no line, applies the filters to arriving messages, and may return early. [Group.Ready]
// makes an offer if it finds messages.
func (g *Group) InLine(place *waitline.Place) *Group {
	handle := *g
	handle.place = place
	return &handle
}
