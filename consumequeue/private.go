package consumequeue

import "github.com/warmlog/warmlog/internal/base/private"

// privateOptions has the methods of [Options] that only this module calls.
type privateOptions struct{ o *Options }

//lint:ignore U1000 package private uses it
type optionsAccess = private.Access[*Options, privateOptions]

func (privateOptions) Wrap(o *Options) privateOptions { return privateOptions{o} }

// SetOfStore exempts the queues from the checks in guard.go.
func (p privateOptions) SetOfStore() { p.o.isOfStore = true }
