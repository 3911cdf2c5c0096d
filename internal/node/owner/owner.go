// Package owner lets package cluster give a node the parts that it has opened for it, so that the user closes only the
// node.
package owner

// Access is embedded in the options of a node. It adds no exported name to them.
type Access struct{ closeParts func() error }

func (a *Access) setClose(closeParts func() error) { a.closeParts = closeParts }

// SetClose makes the node of a *node.Options call a function at the end of its Close. A failed Open may not call it.
func SetClose(o interface{ setClose(func() error) }, closeParts func() error) { o.setClose(closeParts) }

// CloseOf returns that function, or one that does nothing.
func CloseOf(a Access) func() error {
	if a.closeParts == nil {
		return func() error { return nil }
	}
	return a.closeParts
}
