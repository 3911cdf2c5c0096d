// Package kinds lets each file format name the ways in which its bytes can be corrupt.
package kinds

import "errors"

// ErrCorrupt is message.ErrCorrupt.
var ErrCorrupt = errors.New("corrupt data")

// Kind is a kind of corruption: a short name for tools and a sentence for people.
type Kind struct {
	name, text string
}

// New returns a kind of corruption.
func New(name, text string) *Kind { return &Kind{name, text} }

// Name returns the short name, in lower case with hyphens.
func (k *Kind) Name() string { return k.name }

func (k *Kind) Error() string { return k.text }

// Is makes every kind an [ErrCorrupt].
func (k *Kind) Is(target error) bool { return target == ErrCorrupt }
