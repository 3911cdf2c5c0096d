package group

import (
	"github.com/warmlog/warmlog/internal/node/waitline"
	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/internal/store/work"
)

// As returns a handle of the group whose writes have a class. The type of that is internal.
//
// Deprecated: Use the group itself.
func (g *Group) As(class work.Class) *Group { return g.as(class) }

// Admitting returns a handle of the group that takes only what admit allows. The type of that is internal.
//
// Deprecated: Use [Request].Max.
func (g *Group) Admitting(admit workgroups.Admission) *Group { return privateGroup{g}.Admitting(admit) }

// InLine returns a handle of the group for the first caller of a line. The type of its place is internal.
//
// Deprecated: Use [Group.Wait], which keeps its callers in line.
func (g *Group) InLine(place *waitline.Place) *Group { return privateGroup{g}.InLine(place) }
