package group

import (
	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/node/waitline"
	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/internal/store/work"
)

// privateGroup has the methods of a [Group] that only this module calls.
type privateGroup struct{ g *Group }

//lint:ignore U1000 package private uses it
type groupAccess = private.Access[*Group, privateGroup]

func (privateGroup) Wrap(g *Group) privateGroup { return privateGroup{g} }

// As returns a handle of the group whose writes have a class.
func (p privateGroup) As(class work.Class) *Group { return p.g.as(class) }

// Admitting returns a handle of the group that takes only what admit allows.
func (p privateGroup) Admitting(admit workgroups.Admission) *Group {
	handle := *p.g
	handle.admit = &admit
	return &handle
}

// InLine returns a handle of the group for a package that has lines of its own. Its caller is the first of one. On that
// handle, [Group.Wait] joins no line, applies the filters to arriving messages, and may return early. [Group.Ready]
// makes an offer if it finds messages.
func (p privateGroup) InLine(place *waitline.Place) *Group {
	handle := *p.g
	handle.place = place
	return &handle
}
