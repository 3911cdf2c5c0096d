// Package private lets a public type offer methods to the packages of this module alone, without an exported name.
//
// The type embeds an [Access], through an unexported alias, and has the methods on an unexported view:
//
//	private.Of(state).Write(ctx, class, m)
//
// A call of the view is direct. Unlike an interface or a function in a field, it moves no argument to the heap.
package private

// View is a type with the private methods of an owner.
type View[Owner, V any] interface {
	// Wrap returns the view of an owner. It ignores its receiver.
	Wrap(Owner) V
}

// Access is embedded in an owner. It takes no space, unless it is the last field.
type Access[Owner any, V View[Owner, V]] struct{}

func (Access[Owner, V]) privateView(owner Owner) V {
	var zero V
	return zero.Wrap(owner)
}

// Of returns the private methods of an owner. The owner escapes to the heap.
func Of[Owner interface{ privateView(Owner) V }, V any](owner Owner) V {
	return owner.privateView(owner)
}
